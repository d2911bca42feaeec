internal import Foundation

/// The size of the terminal that standard output goes to. It clips lines and chooses parts, so that a screen that is
/// redrawn neither wraps nor scrolls.
package struct Screen: Sendable {
    package var columns: Int
    package var rows: Int

    /// The terminal's present size, or 80 by 24 if the terminal does not report one.
    package static var current: Screen {
        var size = winsize()
        guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0, size.ws_row > 0 else {
            return Screen(columns: 80, rows: 24)
        }
        return Screen(columns: Int(size.ws_col), rows: Int(size.ws_row))
    }

    /// As much of the line as fits. Escape sequences, such as for bold, take no room, and are closed.
    func clip(_ line: String) -> String {
        var clipped = ""
        var width = 0
        var isSign = false
        for character in line {
            if character == "\u{1B}" { isSign = true }
            if isSign {
                clipped.append(character)
                if character == "m" { isSign = false }
                continue
            }
            width += TableText.width(String(character))
            guard width <= columns else {
                return clipped + (line.contains("\u{1B}") ? "\u{1B}[0m" : "")
            }
            clipped.append(character)
        }
        return clipped
    }

    /// Returns the lines of these parts that fit on the screen. More important parts (smaller numbers) get their room
    /// first. At least one row stays free at the bottom, so that nothing scrolls.
    package func fit(_ parts: [(importance: Int, lines: [String])]) -> [String] {
        var left = rows - 1
        var counts = [Int](repeating: 0, count: parts.count)
        for index in parts.indices.sorted(by: { parts[$0].importance < parts[$1].importance }) {
            counts[index] = min(parts[index].lines.count, max(0, left))
            left -= counts[index]
        }
        return zip(parts, counts).flatMap { $0.lines.prefix($1) }.map(clip)
    }
}
