package import Dataflow

// Lets a sink find the single row that makes its target refuse a whole batch, by writing ever smaller parts of the
// batch. The sink can then skip that row and deliver the others.

/// Says where in a batch a sink continues after its target has refused some rows. The sink halves the part until it has
/// found the one refused row. All rows before the part have arrived, or were skipped or left to the next batch.
package struct SinkPart: Sendable, Hashable {
    /// Into how many slices the batch is cut (``SinkText``).
    package var slices: Int
    package var slice: Int
    /// The rows of the slice that are written next, by themselves. If nil, this slice and all later ones are written
    /// whole.
    package var rows: Range<Int>?
    /// How many rows the slice has. 0 without ``rows``.
    package var size: Int = 0
    /// The task whose share this is a part of. The shares of earlier tasks have arrived. nil if the batch is not
    /// divided.
    package var task: Int?

    package init(slices: Int, slice: Int, rows: Range<Int>? = nil, size: Int = 0, task: Int? = nil) {
        (self.slices, self.slice, self.rows, self.size, self.task) = (slices, slice, rows, size, task)
    }

    var firstHalf: SinkPart {
        let half: Range<Int>? = rows.map { $0.prefix($0.count / 2) }
        return SinkPart(slices: slices, slice: slice, rows: half, size: size, task: task)
    }

    /// The part that follows this one: `times` as many rows of the same slice, or else the later slices.
    func next(times: Int) -> SinkPart {
        guard let rows, rows.upperBound < size else { return SinkPart(slices: slices, slice: slice + 1, task: task) }
        return SinkPart(
            slices: slices, slice: slice, rows: (rows.upperBound..<size).prefix(times * rows.count), size: size,
            task: task)
    }

    var text: String {
        let numbers: [Int] = [slices, slice] + (rows.map { [$0.lowerBound, $0.upperBound, size] } ?? [])
        return (numbers + (task.map { [$0] } ?? [])).map { "\($0)" }.joined(separator: ",")
    }

    /// Parses ``text``. Returns nil if the text is not a valid part.
    init?(_ text: Substring) {
        var numbers: [Int] = text.split(separator: ",").compactMap { Int($0) }
        let task: Int? = [3, 6].contains(numbers.count) ? numbers.removeLast() : nil
        guard [2, 5].contains(numbers.count), numbers[0] > 0, (0...numbers[0]).contains(numbers[1]) else { return nil }
        self.init(slices: numbers[0], slice: numbers[1], task: task)
        guard numbers.count == 5 else { return }
        guard slice < slices, 0 <= numbers[2], numbers[2] < numbers[3], numbers[3] <= numbers[4] else { return nil }
        (rows, size) = (numbers[2]..<numbers[3], numbers[4])
    }
}

/// Says that a target has rejected a range of rows as a whole, because of their content or their size.
package struct SinkRefusal: Sendable, Equatable {
    /// The refused rows. Its ``SinkPart/rows`` is always set.
    package var part: SinkPart
    /// The first of these rows, with the weight 1 or −1.
    package var row: Delta
    /// Describes the row for messages: the beginning of its JSON, with the key's columns first.
    package var name: String
    package var isTooLarge: Bool

    package init(part: SinkPart, row: Delta, name: String, isTooLarge: Bool) {
        (self.part, self.row, self.name, self.isTooLarge) = (part, row, name, isTooLarge)
    }

    package static func == (first: SinkRefusal, second: SinkRefusal) -> Bool { first.part == second.part }
}
