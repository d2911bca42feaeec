/// A client may send several statements in one text, and expects an error's position in characters of that whole text.
/// The compiler knows only a byte offset within one statement. This type converts the compiler's ``Failure`` into the
/// client's error with that position. If the statement looks like another product's SQL, it also adds advice on how to
/// write it for Dataprism (``ForeignText``).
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
