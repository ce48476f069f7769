# Descriptions for the configuration reference. The type description in keys_test.go explains the fields.
# After a change, run: go test ./test/configref -update
- key: servers
  text: The HTTP API URLs of the witnesses. `witnessctl` updates this list when the witnesses change. `QUORATE_SERVER` overrides it.
  typical: true
  example: ["https://10.0.1.11:8080", "https://10.0.2.11:8080", "https://10.0.3.11:8080"]
- key: ca
  text: A PEM file with the CA of the witnesses. `QUORATE_CA` overrides it.
  typical: true
  default_text: the system's CAs
  example: ca.pem
- key: cert
  text: A PEM file with your client certificate. `QUORATE_CERT` overrides it.
  typical: true
  example: admin.pem
- key: key
  text: A PEM file with the private key of `cert`. `QUORATE_KEY` overrides it.
  typical: true
  example: admin.key
- key: token
  text: An access token, as an alternative to `cert` and `key`. Anyone who can read the file can use the token. `QUORATE_TOKEN` overrides it.
  example: TOKEN
