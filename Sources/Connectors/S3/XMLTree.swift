internal import CExpat

/// A minimal tree for the XML answers of S3 and of AWS's token service. It keeps each element's name, text and
/// children, and drops attributes and namespace prefixes.
struct XMLTree: Equatable {
    var name: String
    /// The characters that are directly in it.
    var text = ""
    var children: [XMLTree] = []

    /// Deeper documents are refused. No answer of a bucket comes near it.
    private static let depthMax = 32

    /// The text of the first child with this name.
    subscript(name: String) -> String? { child(name)?.text }

    func child(_ name: String) -> XMLTree? { children.first { $0.name == name } }

    /// Parses a document with expat, and returns its root. Returns nil if the document is malformed or cut off.
    ///
    /// A document type is refused, so a server cannot define entities that expand to a huge text.
    static func root(of bytes: some Sequence<UInt8>) -> XMLTree? {
        // S3 sends white space to keep a slow request alive, but XML allows none before its declaration.
        let document: [CChar] = Array(bytes).drop { $0 <= 0x20 }.map { CChar(truncatingIfNeeded: $0) }
        guard let length = Int32(exactly: document.count), let parser: XML_Parser = XML_ParserCreate(nil) else {
            return nil
        }
        defer { XML_ParserFree(parser) }
        let builder = Builder(parser)
        XML_SetUserData(parser, Unmanaged.passUnretained(builder).toOpaque())
        XML_SetStartElementHandler(parser) { context, name, _ in
            if let name { Builder.from(context)?.startElement(String(cString: name)) }
        }
        XML_SetEndElementHandler(parser) { context, _ in Builder.from(context)?.endElement() }
        XML_SetCharacterDataHandler(parser) { context, characters, count in
            Builder.from(context)?.addText(UnsafeRawBufferPointer(start: characters, count: Int(count)))
        }
        XML_SetStartDoctypeDeclHandler(parser) { context, _, _, _, _ in Builder.from(context)?.refuse() }
        // The builder has a root only if all was well up to the root's end. What follows the root does not matter.
        _ = XML_Parse(parser, document, length, 1)
        return builder.root
    }

    /// Builds the tree from expat's callbacks.
    private final class Builder {
        private let parser: XML_Parser
        /// The elements that have begun and not yet ended, the outermost first.
        private var open: [XMLTree] = []
        private(set) var root: XMLTree?

        init(_ parser: XML_Parser) { self.parser = parser }

        static func from(_ context: UnsafeMutableRawPointer?) -> Builder? {
            // SAFETY: `root(of:)` sets the context to a builder, and holds that builder until the parser has finished.
            context.map { Unmanaged<Builder>.fromOpaque($0).takeUnretainedValue() }
        }

        func startElement(_ name: String) {
            guard open.count < XMLTree.depthMax else { return refuse() }
            open.append(XMLTree(name: String(name.split(separator: ":").last ?? "")))
        }

        func endElement() {
            guard let element: XMLTree = open.popLast() else { return }
            if open.isEmpty { root = element } else { open[open.count - 1].children.append(element) }
        }

        func addText(_ characters: UnsafeRawBufferPointer) {
            if !open.isEmpty { open[open.count - 1].text += String(decoding: characters, as: UTF8.self) }
        }

        func refuse() {
            open = []
            _ = XML_StopParser(parser, 0)
        }
    }

    /// A text as it is written in an element.
    static func escaped(_ text: String) -> String {
        text.replacing("&", with: "&amp;").replacing("<", with: "&lt;").replacing(">", with: "&gt;")
    }
}
