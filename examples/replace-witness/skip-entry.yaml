witness: w1
index: 18234
term: 7
