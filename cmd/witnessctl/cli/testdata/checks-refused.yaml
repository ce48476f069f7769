checks:
  - {name: demo-write, driver: postgres, cluster: demo, settings: {database: postgres, password: wrong}}
