/// Maps the bytes of a statement to positions in the text that the user typed. A statement is a part of that text.
struct SourceMap {
    /// The statement as typed, as bytes.
    let original: [UInt8]
    /// Characters of the user's text before the statement.
    let charactersBefore: Int

    /// The error with its place in the user's text.
    func error(_ failure: Failure) -> SQLError {
        var position: Int?
        if let location = failure.location, location >= 0 {
            position = charactersBefore + Self.characters(original.prefix(location)) + 1
        }
        return SQLError(
            code: failure.code, message: failure.message, position: position,
            hint: ForeignText.advice(on: failure, in: original) ?? failure.hint, detail: failure.detail
        )
    }

    /// How many characters (code points) these UTF-8 bytes have.
    static func characters(_ bytes: ArraySlice<UInt8>) -> Int {
        bytes.reduce(0) { $0 + ($1 & 0xC0 != 0x80 ? 1 : 0) }
    }
}
