"""End a NOSPACE alarm: compact and defragment the database, and raise the quota."""
