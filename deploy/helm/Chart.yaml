apiVersion: v2
name: dataprism
description: Dataprism nodes with their log in Kafka
version: 0.7.0
