/// Serves PostgreSQL's protocol 3.0.
package enum PostgresServer {
    package static let defaultPort: Int = 5433
}
