// librdkafka alone, the bound for a log in Kafka:
//   kafka produce BROKERS TOPIC PARTITIONS COUNT    writes COUNT JSON records, spread over the partitions
//   kafka consume BROKERS TOPIC PARTITIONS COUNT    reads that many records, and does nothing with them
//   kafka echo BROKERS TOPIC PARTITIONS COUNT       writes one record after the other to partition 0. For each, it prints the
//                                                   seconds until it is acknowledged and a consumer has it
#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static void fail(const char *what, const char *why) {
    fprintf(stderr, "kafka: %s: %s\n", what, why);
    exit(1);
}

static void set(rd_kafka_conf_t *conf, const char *name, const char *value) {
    char error[256];
    if (rd_kafka_conf_set(conf, name, value, error, sizeof error) != RD_KAFKA_CONF_OK) fail(name, error);
}

static double seconds(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static void delivered(rd_kafka_t *client, const rd_kafka_message_t *message, void *offset) {
    if (message->err) fail("produce", rd_kafka_err2str(message->err));
    *(int64_t *)offset = message->offset;
}

static int echo(const char *brokers, const char *name, long count) {
    char error[256], record[] = "{\"id\":1,\"k\":1}";
    int64_t offset = 0;
    rd_kafka_conf_t *writing = rd_kafka_conf_new();
    set(writing, "bootstrap.servers", brokers);
    set(writing, "socket.nagle.disable", "true");
    rd_kafka_conf_t *reading = rd_kafka_conf_dup(writing);
    set(writing, "enable.idempotence", "true");
    set(writing, "linger.ms", "0");
    rd_kafka_conf_set_opaque(writing, &offset);
    rd_kafka_conf_set_dr_msg_cb(writing, delivered);
    rd_kafka_t *producer = rd_kafka_new(RD_KAFKA_PRODUCER, writing, error, sizeof error);
    rd_kafka_t *consumer = rd_kafka_new(RD_KAFKA_CONSUMER, reading, error, sizeof error);
    if (!producer || !consumer) fail("no client", error);
    rd_kafka_topic_t *out = rd_kafka_topic_new(producer, name, NULL), *in = rd_kafka_topic_new(consumer, name, NULL);
    for (long i = 0; i < count; i++) {
        double began = seconds();
        if (rd_kafka_produce(out, 0, 0, record, sizeof record - 1, NULL, 0, NULL) != 0) fail("produce", "refused");
        if (rd_kafka_poll(producer, 60000) == 0) fail("produce", "timed out");
        if (i == 0) rd_kafka_consume_start(in, 0, offset);
        rd_kafka_message_t *message = rd_kafka_consume(in, 0, 60000);
        if (!message || message->err) fail("consume", "no record");
        rd_kafka_message_destroy(message);
        printf("%f\n", seconds() - began);
        usleep(20000);
    }
    return 0;
}

int main(int argc, char **argv) {
    if (argc != 6) fail("usage", "kafka produce|consume|echo BROKERS TOPIC PARTITIONS COUNT");
    if (!strcmp(argv[1], "echo")) return echo(argv[2], argv[3], atol(argv[5]));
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
