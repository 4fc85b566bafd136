"""Change the members of a healthy cluster on purpose: new hosts join, and `--retire` takes old ones out."""
