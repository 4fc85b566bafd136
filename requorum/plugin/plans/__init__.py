"""Write a plan, and make a recovery follow a plan that was approved."""
