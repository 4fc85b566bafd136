"""One run: the survey, roles, locks, and the objects behind the fixtures."""
