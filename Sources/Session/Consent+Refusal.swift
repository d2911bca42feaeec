package import SQL

// Some changes of definitions do harm, such as losing a table's rows, and Dataprism makes them only with the user's
// *consent*. Each harmful effect has an id, such as `rows:orders`, and the user consents by naming that id in `SET
// accept`. This file refuses a change whose effects were not all accepted, with a hint that names the missing ids, and
// parses that setting.

extension Consent {
    /// How the refusal of blocked effects begins.
    package static let refusalStart: String = "nothing has changed, because this was not accepted: "

    /// Refuses a change unless this consent covers all its harmful effects. The hint says how to accept the others.
    package func check(_ effects: [ReleaseEffect]) throws(SessionError) {
        let blocked: [ReleaseEffect] = judge(effects).filter { $0.verdict == .blocked }
        guard let ids: String = blocked.blockedIDs else { return }
        func run(_ ids: String) -> String {
            "run SET accept = \(SQLText.literal(ids)) in the same session, and try again."
        }
        let hint: String =
            blocked.gentlerIDs.map { "To keep the rows, \(run($0)) To lose them, accept \(ids) instead." }
            ?? "If you intend these effects, \(run(ids))"
        throw SessionError.refusal(
            Self.refusalStart + blocked.map(\.text).joined(separator: "; "),
            hint: isOfStatement ? hint : blocked.consentHint)
    }
}

extension SessionSettings {
    /// The ids of the harmful effects that the session's statements may have, as `SET accept` names them.
    package var acceptedEffects: [String] { Self.effects(in: texts["accept"] ?? "") ?? [] }

    /// Reads a list such as `rows:orders, drop:orders.email`. Returns nil if an item is not the id of an effect.
    package static func effects(in list: String) -> [String]? {
        let ids: [String] = list.split(separator: ",").map { String($0.drop { $0 == " " }) }
        return ids.allSatisfy { $0.contains(":") } ? ids : nil
    }
}
