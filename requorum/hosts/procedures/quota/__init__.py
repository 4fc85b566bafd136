"""A full quota: free space in the database, and raise the quota."""
