/// A value of PostgreSQL's full-text search type `tsvector`: the words of a document with their positions, such as
/// `'cat':3 'fat':2`. A column stores the vector as text. This type parses that text, sorts and merges the words, and
/// prints them in the canonical form (``text``).
package struct SearchVector: Sendable {
    package struct Position: Sendable {
        package var number: Int
        /// The weight, from 0 for D to 3 for A.
        package var weight: Int

        package init(_ number: Int, weight: Int = 0) { (self.number, self.weight) = (min(number, Self.last), weight) }

        /// PostgreSQL's limits: the highest number, and how many positions a word keeps.
        package static let (last, countMax): (Int, Int) = (16_383, 256)
    }

    package typealias Entry = (word: [UInt8], positions: [Position])

    /// Words and their positions are sorted and distinct.
    package private(set) var entries: [Entry] = []

    package init(_ given: [Entry]) {
        for entry in given.sorted(by: { $0.word.lexicographicallyPrecedes($1.word) }) {
            if entries.last?.word == entry.word {
                entries[entries.count - 1].positions += entry.positions
            } else {
                entries.append(entry)
            }
        }
        for place in entries.indices where entries[place].positions.count > 1 {
            var kept: [Position] = []
            for position in entries[place].positions.sorted(by: { ($0.number, $1.weight) < ($1.number, $0.weight) })
            where position.number != kept.last?.number && kept.count < Position.countMax {
                kept.append(position)
            }
            entries[place].positions = kept
        }
    }

    package init(parsing text: some Sequence<UInt8>) throws(RowFailure) {
        var (reader, found): (SearchText, [Entry]) = (SearchText(text, type: "tsvector"), [])
        while reader.goesOn() {
            var entry: Entry = (try reader.word(before: ":"), [])
            while reader.take(entry.positions.isEmpty ? ":" : ",") {
                guard let number: Int = reader.number(), number > 0 else { throw reader.error }
                entry.positions.append(Position(number, weight: reader.weight() ?? 0))
            }
            guard entry.positions.isEmpty || reader.isAtBlank else { throw reader.error }
            found.append(entry)
        }
        self.init(found)
    }

    package var text: [UInt8] {
        var text: [UInt8] = []
        for (word, positions) in entries {
            if !text.isEmpty { text.append(0x20) }
            text += SearchText.quoted(word)
            for (place, position) in positions.enumerated() {
                text += "\(place == 0 ? ":" : ",")\(position.number)".utf8
                if position.weight > 0 { text.append(UInt8(0x44 - position.weight)) }
            }
        }
        return text
    }

    /// Returns the weight that a letter from A to D stands for, or nil for any other letter.
    package static func weight(named letter: UInt8) -> Int? {
        (0x61...0x64).contains(letter | 0x20) ? Int(0x64 - (letter | 0x20)) : nil
    }
}
