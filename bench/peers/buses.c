// Fills a queue, a topic or a stream with its broker's own library, and reads it with acknowledgements.
// buses amqp|mqtt|nats PORT NAME fill|read COUNT. With a count of 0, it only makes the queue, the session or the stream.
#include <amqp.h>
#include <amqp_tcp_socket.h>
#include <mosquitto.h>
#include <nats/nats.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NEED(condition) do { if (!(condition)) { fprintf(stderr, "buses: failed: %s\n", #condition); exit(1); } } while (0)
enum { WINDOW = 4096 };
static int port, count, fills, done;
static char *name, text[200];

static int record(int number) {
    return sprintf(text, "{\"id\":%d,\"sensor\":\"room-%d\",\"celsius\":21.5,\"at\":\"2026-01-01T12:00:00Z\"}", number, number % 100);
}

static void amqp(void) {
    amqp_connection_state_t link = amqp_new_connection();
    amqp_bytes_t queue = amqp_cstring_bytes(name);
    NEED(!amqp_socket_open(amqp_tcp_socket_new(link), "127.0.0.1", port));
    NEED(amqp_login(link, "/", 0, 131072, 0, AMQP_SASL_METHOD_PLAIN, "guest", "guest").reply_type == AMQP_RESPONSE_NORMAL);
    NEED(amqp_channel_open(link, 1) && amqp_queue_declare(link, 1, queue, 0, 1, 0, 0, amqp_empty_table));
    if (!fills) NEED(amqp_basic_qos(link, 1, 0, WINDOW, 0) && amqp_basic_consume(link, 1, queue, amqp_empty_bytes, 0, 0, 0, amqp_empty_table));
    for (int number = 1; number <= count; number++) {
        amqp_envelope_t envelope;
        if (fills) {
            NEED(!amqp_basic_publish(link, 1, amqp_empty_bytes, queue, 0, 0, NULL, (amqp_bytes_t){record(number), text}));
            continue;
        }
        amqp_maybe_release_buffers(link);
        NEED(amqp_consume_message(link, &envelope, NULL, 0).reply_type == AMQP_RESPONSE_NORMAL);
        if (number % (WINDOW / 4) == 0 || number == count) amqp_basic_ack(link, 1, envelope.delivery_tag, 1);
        amqp_destroy_envelope(&envelope);
    }
    amqp_channel_close(link, 1, AMQP_REPLY_SUCCESS);
    amqp_connection_close(link, AMQP_REPLY_SUCCESS);
}

static void received(struct mosquitto *link, void *own, const struct mosquitto_message *message) { done++; }
static void confirmed(struct mosquitto *link, void *own, int number) { done++; }
static void subscribed(struct mosquitto *link, void *own, int number, int filters, const int *granted) { done++; }

static void mqtt(void) {
    mosquitto_lib_init();
    struct mosquitto *link = mosquitto_new(fills ? NULL : name, fills, NULL);
    mosquitto_int_option(link, MOSQ_OPT_TCP_NODELAY, 1);
    mosquitto_message_callback_set(link, received);
    mosquitto_publish_callback_set(link, confirmed);
    mosquitto_subscribe_callback_set(link, subscribed);
    NEED(!mosquitto_connect(link, "127.0.0.1", port, 60));
    if (!fills) NEED(!mosquitto_subscribe(link, NULL, name, 1));
    for (int sent = 0; done < count + !fills;) {
        while (fills && sent < count && sent - done < 20) NEED(!mosquitto_publish(link, NULL, name, record(sent++), text, 1, false));
        NEED(!mosquitto_loop(link, 100, 1));
    }
    mosquitto_disconnect(link);
}

static void nats(void) {
    natsConnection *link;
    jsCtx *context;
    natsSubscription *consumer;
    jsStreamConfig stream;
    jsSubOptions options;
    sprintf(text, "nats://127.0.0.1:%d", port);
    NEED(!natsConnection_ConnectTo(&link, text) && !natsConnection_JetStream(&context, link, NULL));
    jsStreamConfig_Init(&stream);
    stream.Name = name;
    NEED(!js_AddStream(NULL, context, &stream, NULL, NULL));
    for (int number = 1; fills && number <= count; number++) {
        NEED(!js_PublishAsync(context, name, text, record(number), NULL));
        if (number % WINDOW == 0 || number == count) NEED(!js_PublishAsyncComplete(context, NULL));
    }
    if (fills || !count) return;
    jsSubOptions_Init(&options);
    options.Config.AckPolicy = js_AckAll;
    options.Config.MaxAckPending = 4 * WINDOW;
    NEED(!js_PullSubscribe(&consumer, context, name, name, NULL, &options, NULL));
    while (done < count) {
        natsMsgList list;
        NEED(!natsSubscription_Fetch(&list, consumer, WINDOW, 5000, NULL));
        done += list.Count;
        natsMsg_Ack(list.Msgs[list.Count - 1], NULL);
        natsMsgList_Destroy(&list);
    }
}

int main(int argc, char **argv) {
    NEED(argc == 6);
    port = atoi(argv[2]), name = argv[3], fills = !strcmp(argv[4], "fill"), count = atoi(argv[5]);
    !strcmp(argv[1], "amqp") ? amqp() : !strcmp(argv[1], "mqtt") ? mqtt() : nats();
}
