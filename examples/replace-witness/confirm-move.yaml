witness: w3
