"""Start stopped members with the data that they have, and find out why one fails."""
