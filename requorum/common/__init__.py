"""The values and helpers that every package uses: options, decisions, consent, problems, wording and parsers."""
