/// Streaming queries often group rows into overlapping time windows, such as ten-minute windows that begin every
/// minute. Users write `hop(…)` for those, or `cumulate(…)` for windows that share a start and grow step by step. The
/// planner turns both into the table functions of this file, which return one row for each window that contains a given
/// time. SQL's `OVER (…)` functions are unrelated.
enum WindowFunctions {
    static let all: [TableFunction] = [DataType.timestamp, .timestamptz].flatMap {
        [hop($0), hop($0, cumulates: true)]
    }

    /// The most windows that one row may be in. The row is copied for each.
    static let hopsMax = 1500

    /// Makes the function for hopping windows. With `cumulates`, all of a row's windows begin at the same multiple of
    /// the size, and their ends are one step apart.
    private static func hop(_ type: DataType, cumulates: Bool = false) -> TableFunction {
        TableFunction(
            cumulates ? "hop_ends" : "hop_windows", [type, .interval, .interval],
            [.init("window_start", type), .init("window_end", type)],
            "The windows of the third argument's size that contain the time; they begin at multiples of the second since 1970-01-01 00:00 (UTC)."
        ) { arguments, count, validity, errors in
            var windows = Windows()
            arguments[0].withValues(as: Int64.self) { times in
                arguments[1].withValues(as: Interval.self) { slides in
                    arguments[2].withValues(as: Interval.self) { sizes in
                        for row in 0..<count where validity?.isValid(row) ?? true {
                            if windows.add(row, times[row], slides[row], sizes[row], cumulates: cumulates) { continue }
                            let message: String =
                                "a window's slide and size must be positive and without months, and a row in at most \(hopsMax) windows"
                            errors.append(RowError(row: row, code: .invalidParameterValue, message: message))
                        }
                    }
                }
            }
            let rows: Int = windows.inputs.count
            let columns: [Column] = Column.list(2, rows: rows) { place in
                Column(type: type, count: rows) { (out: UnsafeMutableBufferPointer<Int64>) in
                    (place == 0 ? windows.starts : windows.ends).withElements { _ = out.update(fromContentsOf: $0) }
                }
            }
            return TableFunction.Rows(inputs: windows.inputs, columns: columns)
        }
    }

    private struct Windows {
        var inputs = PooledList<Int32>()
        var starts = PooledList<Int64>()
        var ends = PooledList<Int64>()

        /// Adds the windows of a row. False if there can be none of this slide and size.
        mutating func add(_ row: Int, _ time: Int64, _ slide: Interval, _ size: Interval, cumulates: Bool) -> Bool {
            guard let step: Int64 = microseconds(slide), let length: Int64 = microseconds(size),
                Int128(length) < Int128(step) * Int128(hopsMax)
            else { return false }
            guard Calendar.isFinite(time) else { return true }
            let last: Int64 = TimeFields.floorToMultiple(time, step)
            guard !last.addingReportingOverflow(max(length, step)).overflow else { return true }
            if cumulates {
                let first: Int64 = TimeFields.floorToMultiple(time, length)
                for end in stride(from: last + step, through: first + length, by: Int(step)) { put(row, first, end) }
                return true
            }
            // The first window that has not ended at that time.
            var start: Int64 = last + step
            while time - (start - step) < length { start -= step }
            while start <= last {
                put(row, start, start + length)
                start += step
            }
            return true
        }

        @inline(__always)
        private mutating func put(_ row: Int, _ start: Int64, _ end: Int64) {
            inputs.append(Int32(truncatingIfNeeded: row))
            starts.append(start)
            ends.append(end)
        }
    }

    private static func microseconds(_ interval: Interval) -> Int64? {
        guard interval.months == 0, let span = Int64(exactly: interval.span), span > 0, span < 1 << 60 else {
            return nil
        }
        return span
    }
}
