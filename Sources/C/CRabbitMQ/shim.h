#pragma once
#include <sys/time.h>
#include <openssl/ssl.h>
#if __has_include(<rabbitmq-c/amqp.h>)
#include <rabbitmq-c/amqp.h>
#include <rabbitmq-c/tcp_socket.h>
#include <rabbitmq-c/ssl_socket.h>
#else
#include <amqp.h>
#include <amqp_tcp_socket.h>
#include <amqp_ssl_socket.h>
#endif

/// Swift cannot call the library's function, which is variadic. Without a password, the client's certificate counts.
static inline amqp_rpc_reply_t amqp_log_in(
    amqp_connection_state_t state, const char *vhost, int heartbeat, const amqp_table_t *properties, const char *user,
    const char *password) {
    amqp_sasl_method_enum method = password ? AMQP_SASL_METHOD_PLAIN : AMQP_SASL_METHOD_EXTERNAL;
    return amqp_login_with_properties(state, vhost, 0, AMQP_DEFAULT_FRAME_SIZE, heartbeat, properties, method, user, password);
}

/// The library compares a certificate only with names. If the host is an address, OpenSSL compares it instead.
static inline void amqp_ssl_socket_expect(amqp_socket_t *socket, const char *host) {
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_CTX_get0_param(amqp_ssl_socket_get_context(socket)), host)) {
        amqp_ssl_socket_set_verify_hostname(socket, 0);
    }
}
