// librdkafka alone, the bound for a log in Kafka:
//   kafka produce BROKERS TOPIC PARTITIONS COUNT    writes COUNT JSON records, spread over the partitions
//   kafka consume BROKERS TOPIC PARTITIONS COUNT    reads that many records, and does nothing with them
#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void fail(const char *what, const char *why) {
    fprintf(stderr, "kafka: %s: %s\n", what, why);
    exit(1);
}

static void set(rd_kafka_conf_t *conf, const char *name, const char *value) {
    char error[256];
    if (rd_kafka_conf_set(conf, name, value, error, sizeof error) != RD_KAFKA_CONF_OK) fail(name, error);
}

int main(int argc, char **argv) {
    if (argc != 6) fail("usage", "kafka produce|consume BROKERS TOPIC PARTITIONS COUNT");
    int produces = !strcmp(argv[1], "produce"), partitions = atoi(argv[4]);
    long count = atol(argv[5]);
    char error[256];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    set(conf, "bootstrap.servers", argv[2]);
    set(conf, produces ? "enable.idempotence" : "check.crcs", "true");
    if (produces) set(conf, "queue.buffering.max.messages", "1000000");
    if (!produces) set(conf, "isolation.level", "read_committed");
    // The broker of the tests answers a fetch with all that it has.
    set(conf, "receive.message.max.bytes", "1000000000");
    rd_kafka_t *client = rd_kafka_new(produces ? RD_KAFKA_PRODUCER : RD_KAFKA_CONSUMER, conf, error, sizeof error);
    if (!client) fail("no client", error);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(client, argv[3], NULL);
    if (produces) {
        for (long i = 0; i < count; i++) {
            char record[128];
            int length = snprintf(record, sizeof record, "{\"id\":%ld,\"k\":%ld,\"price\":%ld.25,\"name\":\"event %ld", i, i % 1000, i % 977, i);
            memset(record + length, 'x', (size_t)(98 - length));
            memcpy(record + 98, "\"}", 2);
            length = 100;
            while (rd_kafka_produce(topic, (int32_t)(i % partitions), RD_KAFKA_MSG_F_COPY, record, (size_t)length, NULL, 0, NULL) != 0) {
                if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL) fail("produce", rd_kafka_err2str(rd_kafka_last_error()));
                rd_kafka_poll(client, 10);
            }
        }
        if (rd_kafka_flush(client, 60000) != RD_KAFKA_RESP_ERR_NO_ERROR) fail("flush", "timed out");
    } else {
        rd_kafka_queue_t *queue = rd_kafka_queue_new(client);
        for (int32_t partition = 0; partition < partitions; partition++)
            rd_kafka_consume_start_queue(topic, partition, RD_KAFKA_OFFSET_BEGINNING, queue);
        static rd_kafka_message_t *messages[4096];
        long bytes = 0;
        while (count > 0) {
            ssize_t taken = rd_kafka_consume_batch_queue(queue, 100, messages, 4096);
            for (ssize_t i = 0; i < taken; i++) {
                if (!messages[i]->err) count--, bytes += (long)messages[i]->len;
                rd_kafka_message_destroy(messages[i]);
            }
        }
        printf("%ld bytes\n", bytes);
    }
    return 0;
}
