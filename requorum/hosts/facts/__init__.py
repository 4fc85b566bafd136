"""One command and one pure parser for each fact. `requorum.engine.survey` runs the commands."""
