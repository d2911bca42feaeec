/// The windows of hop(…): a table function over the time, which the planner calls.
enum WindowFunctions {
    static let all: [TableFunction] = [DataType.timestamp, .timestamptz].flatMap {
        [hop($0), hop($0, cumulates: true)]
    }

    /// The most windows that one row may be in. The row is copied for each.
    static let hopsMax = 1500

    /// Windows that cumulate all begin at a multiple of the size, and end one step after the other.
    private static func hop(_ type: DataType, cumulates: Bool = false) -> TableFunction {
        TableFunction(
            cumulates ? "hop_ends" : "hop_windows", [type, .interval, .interval],
            [.init("window_start", type), .init("window_end", type)],
            "The windows of the third argument's size that contain the time; they begin at multiples of the second since 1970-01-01 00:00 (UTC)."
        ) { arguments, count, validity, errors in
            let (starts, ends) = (ColumnBuilder(type: type), ColumnBuilder(type: type))
            var inputs = KeptList<Int32>()
            for row in 0..<count where validity?.isValid(row) ?? true {
                let time = arguments[0].withValues(as: Int64.self) { $0[row] }
                let (slide, size) = (
                    arguments[1].withValues(as: Interval.self) { $0[row] },
                    arguments[2].withValues(as: Interval.self) { $0[row] }
                )
                guard let step = microseconds(slide), let length = microseconds(size), length / step < Int64(hopsMax)
                else {
                    errors.append(
                        RowError(
                            row: row, code: .invalidParameterValue,
                            message:
                                "a window's slide and size must be positive and without months, and a row in at most \(hopsMax) windows"
                        ))
                    continue
                }
                guard Calendar.isFinite(time) else { continue }
                let last = TimeFields.floorToMultiple(time, step)
                if cumulates {
                    let first: Int64 = TimeFields.floorToMultiple(time, length)
                    guard !first.addingReportingOverflow(length).overflow else { continue }
                    for end in stride(from: last + step, through: first + length, by: Int(step)) {
                        inputs.append(Int32(row))
                        starts.append(first)
                        ends.append(end)
                    }
                    continue
                }
                // The first window that has not ended at that time.
                var start = last - (length - 1 - (time - last)) / step * step
                if time - last >= length { start = last + step }
                while start <= last {
                    inputs.append(Int32(row))
                    starts.append(start)
                    ends.append(start + length)
                    start += step
                }
            }
            let columns: [Column] = Column.list(2, rows: inputs.count) { ($0 == 0 ? starts : ends).finish() }
            return TableFunction.Rows(inputs: inputs, columns: columns)
        }
    }

    private static func microseconds(_ interval: Interval) -> Int64? {
        guard interval.months == 0, let span = Int64(exactly: interval.span), span > 0, span < 1 << 60 else {
            return nil
        }
        return span
    }
}
