/// Cursor statements (DECLARE, FETCH, MOVE, CLOSE) and COPY say how rows travel between the client and the node, so the
/// code of the client's connection carries them out. This enum is the parsed form of that part of such a statement.
///
/// It is attached to a ``ParsedStatement``. For `DECLARE c CURSOR FOR SELECT …`, that statement is the SELECT. If there
/// is no query, as with FETCH, it is the placeholder ``SessionCommand/transfer``.
package enum Transfer: Sendable {
    case declare(String, CursorOptions)
    /// With `isMove`, only the number of rows is sent.
    case fetch(String, FetchDirection, isMove: Bool)
    /// `CLOSE`. nil closes all cursors.
    case close(String?)
    case copyIn(NameSyntax, columns: [String], CopyOptions)
    case copyOut(CopyOptions)
}

package struct CursorOptions: Sendable {
    package var isBinary: Bool = false
    package var scrolls: Bool = false
    /// Whether the cursor outlives its transaction.
    package var isHeld: Bool = false
}

package enum FetchDirection: Hashable, Sendable {
    /// The next rows. A negative count goes back, and 0 is the current row. ALL is ±`Int.max`.
    case rows(Int)
    /// One row, counted from 1. A negative number counts from the end.
    case absolute(Int)
    /// One row, counted from the current one.
    case relative(Int)
}

/// The options of COPY. They were checked against each other.
package struct CopyOptions: Sendable {
    package enum Format: String, Sendable { case text, csv, binary }
    package enum Header: Sendable { case absent, present, matching }

    package var format: Format = .text
    package var delimiter: UInt8 = UInt8(ascii: "\t")
    package var null: [UInt8] = Array("\\N".utf8)
    package var header: Header = .absent
    package var quote: UInt8 = UInt8(ascii: "\"")
    package var escape: UInt8 = UInt8(ascii: "\"")
    package var quotesAll: Bool = false
    package var forceQuote: [String] = []
    package var forceNotNull: [String] = []
    package var forceNull: [String] = []

    package init() {}
}
