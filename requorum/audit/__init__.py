"""The evidence of a run: its journal, the HTML and Allure reports, the plan file, the seal and the signature."""
