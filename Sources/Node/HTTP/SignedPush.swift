internal import Actors
internal import Connectors
internal import Coordination
internal import Dataflow
internal import HTTPTypes
internal import Hummingbird
internal import Log

/// Services that send webhooks cannot log in to Dataprism. They sign each request with a shared secret instead. This
/// type checks that signature when a request sends records (a *push*) to a table that is set up for webhooks.
///
/// ``RecordRoutes`` creates the value from the headers, and calls ``check(_:_:)`` once the body has arrived. Such a
/// push needs no log-in, and a log-in does not replace the signature.
struct SignedPush {
    let webhook: Webhook
    private let claim: Webhook.Claim

    /// Reads the signature's headers. Returns nil if pushes to these tables need no signature.
    init?(_ request: Request, to tables: [TableSchema]) throws(Failure) {
        guard let webhook: Webhook = Webhook(tables) else { return nil }
        self.webhook = webhook
        do throws(Webhook.Refusal) {
            claim = try webhook.claim(now: WallClock.microseconds / 1_000_000) {
                HTTPField.Name($0).flatMap { request.headers[$0] }
            }
        } catch {
            throw Self.failure(error)
        }
    }

    func check(_ body: [UInt8], _ secrets: Secrets) throws(Failure) -> Webhook.Delivery {
        let keys: [[UInt8]]
        do throws(ConnectorError) {
            keys = try webhook.keys(secrets)
        } catch {
            // The sender may be anybody, so it does not learn where the secret is.
            throw Failure(
                .notReady, "this node cannot read the webhook's secret, or the secret is empty or malformed",
                hint: "Provide what the table's option webhook_secret names.")
        }
        do throws(Webhook.Refusal) {
            return try webhook.check(claim, body: body, keys: keys)
        } catch {
            throw Self.failure(error)
        }
    }

    /// Whether the route checks a signature of this request, so that it needs no log-in.
    static func isExpected(_ request: Request, _ context: NodeRequestContext, _ runtime: NodeRuntime) async throws
        -> Bool
    {
        guard request.method == .post, context.endpointPath == RecordRoutes.path else { return false }
        // Senders try again after a 503, but may give up after a 401.
        guard await runtime.knowsCatalog else { throw Failure(await runtime.catchingUp) }
        return Webhook(await runtime.tables(of: try context.name("topic"))) != nil
    }

    private static func failure(_ refusal: Webhook.Refusal) -> Failure {
        Failure(
            .unauthenticated, "this topic takes only signed webhooks, and \(refusal.reason)",
            hint: "Give the sender the secret that the table's option webhook_secret names.")
    }
}
