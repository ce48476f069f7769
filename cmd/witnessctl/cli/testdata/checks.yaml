checks:
  - {name: broker, driver: tcp, settings: {address: "10.0.1.7:5672"}}
