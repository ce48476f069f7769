generator:
  features:
    disable_all: true # a server could not be made: ogen sends no events
    enable: [paths/client, client/request/validation]
  ignore_not_implemented: [mutualTLS security] # for the description in 3.1; the certificate is the business of the http.Client
