name: w2
site: south
# Add the token from `witnessctl witness invite w2` here.
#join: qj1.TOKEN
address: 10.0.2.11/24
gateway: 10.0.2.1
dns: 10.0.2.1
