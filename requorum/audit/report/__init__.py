"""Build the HTML report, the Allure results and summary.json from a journal."""
