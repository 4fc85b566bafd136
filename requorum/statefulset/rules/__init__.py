"""Turn a survey into a verdict and the mildest work that ends the outage. The only I/O is through an `Inspector`."""
