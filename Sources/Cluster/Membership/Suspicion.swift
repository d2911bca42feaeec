/// A node that misses a ping may only be slow, so the failure detector first *suspects* it, and declares it dead only
/// if it does not object before a deadline. This type holds one such suspicion and computes its deadline. The more
/// nodes independently accuse the suspect, the earlier the deadline is, as in the Lifeguard extension of the SWIM
/// protocol.
struct Suspicion: Sendable {
    let since: Instant
    private(set) var deadline: Instant
    /// The accusers, in order of accusation. The list has the first accuser and at most the wanted number of
    /// confirmations.
    private(set) var accusers: [NodeName]
    private let least: Int64
    private let most: Int64
    private let wanted: Int
    /// How long this process was held up. The deadline moves by this time.
    private var shift: Int64 = 0

    /// Begins a suspicion.
    /// - Parameter members: how many members are alive or suspect, including this node.
    init(by accuser: NodeName, members: Int, settings: MembershipSettings, now: Instant) {
        since = now
        accusers = [accuser]
        least = settings.suspicionMin * Self.sizeFactor(members) / 1_000
        // Of n members, one is suspect and one has accused it.
        wanted = min(settings.confirmations, max(0, members - 2))
        most = wanted == 0 ? least : least * settings.suspicionFactor
        deadline = now + most
    }

    /// Returns whether the accuser is new and counts.
    mutating func confirm(by accuser: NodeName) -> Bool {
        guard accusers.count <= wanted, !accusers.contains(accuser) else { return false }
        accusers.append(accuser)
        // timeout = max(least, most − (most − least) · log(c + 1) / log(k + 1)) for c of k confirmations.
        let fraction = Self.fractions[wanted][accusers.count - 1]
        deadline = since + (most - (most - least) * fraction / 1_000) + shift
        return true
    }

    mutating func postpone(by microseconds: Int64) {
        shift += microseconds
        deadline = deadline + microseconds
    }

    /// Thousandths of log(c + 1) / log(k + 1), by k and c.
    private static let fractions: [[Int64]] = [[1_000], [0, 1_000], [0, 631, 1_000], [0, 500, 792, 1_000]]

    /// Thousandths of max(1, log10 n).
    private static func sizeFactor(_ members: Int) -> Int64 {
        switch members {
        case ...10: 1_000
        case ...16: 1_200
        case ...32: 1_500
        case ...64: 1_800
        case ...128: 2_100
        case ...256: 2_400
        default: 3_000
        }
    }
}
