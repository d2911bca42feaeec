name: dbt_dataprism
config-version: 2
macro-paths: [macros]
