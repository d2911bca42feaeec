import DataprismKit

/// Counts a key's rows, and tells the count when an hour has ended.
struct HourlyCount: Processor {
    static let name = "hourly_count"

    struct Input {}
    struct Output { var count: Int }

    func process(_ input: Input, state: inout Int?, context: inout Context) {
        let hour: Int64 = 3_600_000_000
        if state == nil {
            context.setTimer(at: Timestamp(microseconds: (context.time.microseconds / hour + 1) * hour - 1))
        }
        state = (state ?? 0) + 1
    }

    func timerFired(state: inout Int?, context: inout Context) {
        context.emit(Output(count: state ?? 0))
        state = nil
    }
}

/// Keeps its words in all kinds of `Codable` values. It changes everything before it throws.
struct Trail: Processor {
    static let name = "trail"

    enum Mark: Codable {
        case none
        case word(String, previous: [String?])
    }

    struct State: Codable {
        var words: [String] = []
        var counts: [String: Int] = [:]
        var lengths: [Int32] = []
        var byLength: [Int: Set<String>] = [:]
        var last: Timestamp?
        var mark: Mark = .none
    }

    func process(_ word: String, state: inout State?, context: inout ProcessorContext<String>) throws {
        var own = state ?? State()
        guard own.counts.values.reduce(0, +) == own.words.count, own.lengths == own.words.map({ Int32($0.count) }),
            own.byLength.values.reduce(0, { $0 + $1.count }) == own.counts.count, (own.last == nil) == own.words.isEmpty
        else { throw PluginError("the state is damaged") }
        if case .word(let last, let previous) = own.mark, last != own.words.last || previous != [nil, last] {
            throw PluginError("the mark is damaged")
        }
        own.words.append(word)
        own.counts[word, default: 0] += 1
        own.lengths.append(Int32(word.count))
        own.byLength[word.count, default: []].insert(word)
        (own.last, own.mark) = (context.time, .word(word, previous: [nil, word]))
        state = own
        context.emit(own.words.joined(separator: " "))
        guard word == "bad" else { return }
        context.setTimer(after: .seconds(1))
        throw PluginError("a bad word")
    }

    func timerFired(state: inout State?, context: inout ProcessorContext<String>) { context.emit("a timer") }
}

/// Beats so many times, once a second. With a negative number it never ends, and with 0 its timer does not move on.
struct Beats: Processor {
    static let name = "beats"

    func process(_ count: Int, state: inout Int?, context: inout ProcessorContext<Int>) {
        state = count
        context.setTimer(after: .seconds(1))
    }

    func timerFired(state: inout Int?, context: inout ProcessorContext<Int>) {
        let left = state ?? 0
        if left >= 0 { context.emit(left) }
        state = left == 1 ? nil : left - 1
        if left != 1 { context.setTimer(after: .seconds(left == 0 ? 0 : 1)) }
    }
}

/// Keeps as many bytes as a row says, and tells how many it had. A state of 13 bytes cannot be stored.
struct Hoard: Processor {
    static let name = "hoard"

    struct State: Codable {
        var bytes: [UInt8]

        func encode(to encoder: any Encoder) throws {
            guard bytes.count != 13 else { throw PluginError("an unlucky state") }
            var container = encoder.container(keyedBy: CodingKeys.self)
            try container.encode(bytes, forKey: .bytes)
        }
    }

    func process(_ count: Int, state: inout State?, context: inout ProcessorContext<Int>) {
        context.emit(state?.bytes.count ?? 0)
        state = State(bytes: Array(repeating: 7, count: count))
    }
}

/// It is not pure.
struct Dice: Processor {
    static let name = "dice"

    func process(_ input: Int, state: inout Int?, context: inout ProcessorContext<Int>) {
        context.emit(Int.random(in: 0...Int.max))
    }
}

/// Traps at 13.
struct Fragile: Processor {
    static let name = "fragile"

    func process(_ input: Int, state: inout Int?, context: inout ProcessorContext<Int>) {
        precondition(input != 13)
        context.emit(input)
    }
}

/// The entry point.
@_cdecl("dataprism_plugin")
public func plugin() -> UnsafeRawPointer {
    Plugin("machines") {
        HourlyCount()
        Trail()
        Beats()
        Hoard()
        Dice()
        Fragile()
    }.export()
}
