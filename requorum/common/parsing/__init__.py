"""Pure functions on text: environment files, YAML, URLs and encodings."""
