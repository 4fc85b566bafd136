"""`--drill`: stop a majority of a healthy cluster, and let the ordinary recovery bring it back."""
