"""The abort: return the hosts to the state in their markers, if the point of no return has not passed."""
