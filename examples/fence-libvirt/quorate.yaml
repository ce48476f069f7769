sites:
  - name: north

devices:
  - name: vm-db1
    driver: libvirt
    settings:
      url: qemu+ssh://10.0.1.41/system, qemu+ssh://10.0.1.42/system
      uuid: 6f1c2a9e-3b7d-4e58-9a10-5c2d8e7f4b31
      user: fence
      client_key: |
        -----BEGIN OPENSSH PRIVATE KEY-----
        CHANGE-ME
        -----END OPENSSH PRIVATE KEY-----
      host_keys: |
        10.0.1.41 ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g
        10.0.1.42 ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICEiIyQlJicoKSorLC0uLzAxMjM0NTY3ODk6Ozw9Pj9A

hosts:
  - name: db1
    site: north
    addresses: [10.0.1.21]
    fence:
      - {level: 1, device: vm-db1}
