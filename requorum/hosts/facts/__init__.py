"""One command and one pure parser for each fact. `requorum.hosts.survey` runs the commands."""
