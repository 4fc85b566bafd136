"""What every package shares and no cluster is needed for: options, decisions, consent, problems, wording and parsers."""
