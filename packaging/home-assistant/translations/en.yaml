configuration:
  admin_password:
    name: Administrator password
    description: The password of the user admin. It is set at the first start; later, change it with SET PASSWORD.
  database:
    name: Database
    description: The database that is created at the first start.
  username:
    name: User for Home Assistant
    description: This user is created at the first start, and may read and write the database.
  password:
    name: Password for Home Assistant
    description: The password of that user. It is set at the first start; later, change it with SET PASSWORD.
  max_memory:
    name: Memory budget
    description: The most memory that DSDB plans to use, such as 512m or 2g. The minimum is 192m.
  wal_sync_interval:
    name: Sync interval
    description: A duration such as 10s reduces the wear of an SD card. A power failure then loses at most that much.
  import_from:
    name: Import from
    description: >-
      The old InfluxDB add-on, such as http://a0d7b954-influxdb:8086, or an unencrypted backup that contains it, such
      as /share/influxdb.tar. Each source is imported once. The log shows the progress.
  import_username:
    name: User of the old server
    description: An administrator of the InfluxDB server to import.
  import_password:
    name: Password of the old server
    description: The password of that administrator.
  envvars:
    name: Other settings
    description: Any other setting as an environment variable, such as DSDB_LOGGING_LEVEL.
