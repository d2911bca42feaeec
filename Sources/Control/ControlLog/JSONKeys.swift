/// Detects that a JSON record has fields which this build does not know, as when a newer version of Dataprism wrote it.
///
/// Decoding silently ignores unknown keys. So the caller decodes the record, encodes it again, and makes one of these
/// values from each text. The value counts each key of its text, at any depth. If the second text lacks a key of the
/// first, the record was not understood in full.
struct JSONKeys {
    private var counts: [ArraySlice<UInt8>: Int] = [:]

    init(_ text: [UInt8]) {
        var index = 0
        while index < text.count {
            guard text[index] == UInt8(ascii: "\"") else {
                index += 1
                continue
            }
            let start = index + 1
            index = start
            while index < text.count, text[index] != UInt8(ascii: "\"") {
                index += text[index] == UInt8(ascii: "\\") ? 2 : 1
            }
            let end = min(index, text.count)
            index += 1
            while index < text.count, text[index] <= UInt8(ascii: " ") { index += 1 }
            if index < text.count, text[index] == UInt8(ascii: ":") { counts[text[start..<end], default: 0] += 1 }
        }
    }

    func isCovered(by other: JSONKeys) -> Bool { counts.allSatisfy { other.counts[$0.key, default: 0] >= $0.value } }
}
