internal import Dataflow
internal import Synchronization

/// The value of a SQL constant can depend on the session's time zone or date style, as `'2026-01-01'` does for a
/// `timestamptz`. Dataprism stores definitions such as CHECK constraints as text, and later parses them under other
/// settings, which would change that value. So while a definition is compiled, this class records each such constant,
/// and returns text edits that write it unambiguously, as in `'2026-01-01 00:00:00-05'`.
final class ConstantRecorder: Sendable {
    @TaskLocal static var current: ConstantRecorder?

    /// Each such constant as it is written and in an unambiguous form, by its location.
    private let constants = Mutex<[Int: (written: String, unambiguous: String)]>([:])

    /// The edits that write out the constants which `bind` reads under `style`.
    static func edits(in source: SourceText, under style: TextStyle, bind: () -> Void) -> [TextEdit] {
        let recorder = ConstantRecorder()
        $current.withValue(recorder) { style.apply(bind) }
        return recorder.constants.withLock { $0 }.compactMap { location, constant in
            // The binder also reads constants of texts that it has made itself.
            guard let range: Range<Int> = source.rangeOfString(at: location),
                case .string(constant.written)? = source.expression(in: range)?.kind
            else { return nil }
            return TextEdit(range, with: SQLText.literal(constant.unambiguous))
        }
    }

    /// Is called for each quoted constant, after `style` has read `text` as `value`.
    func note(_ text: String, readAs value: Datum, _ type: DataType, in style: TextStyle, at location: Int) {
        guard [.date, .timestamp, .timestamptz].contains(type.element ?? type) else { return }
        let other = Result { () throws(Failure) in
            try style.opposite.apply { () throws(Failure) in try Coercion.parse(text, as: type, at: nil) }
        }
        if case .success(value) = other { return }
        let unambiguous: String = style.apply { TextFormat.string(value) }
        constants.withLock { $0[location] = (text, unambiguous) }
    }
}

extension TextStyle {
    /// Settings that differ from these in both the zone and the date style. An expression that means the same under
    /// both settings depends on neither.
    var opposite: TextStyle {
        // No zone has this offset.
        TextStyle(zone: TimeZones.setting("UTC+11:17"), readsDayFirst: !readsDayFirst)
    }
}
