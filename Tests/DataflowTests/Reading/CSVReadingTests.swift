// Files of the same orders, as people, databases and spreadsheets save them: each gives the rows of the clean one, or says why not.
import Reading
import Testing

import Dataflow

@Suite struct CSVReadingTests {
    private static let clean = ["7|Renée Dubois|1204.50|2026-03-17|t", "8|Søren, Ærø|0.75|2026-03-02|f", "9|-|-|-|-"]

    private static let variants: [(what: String, text: String)] = [
        ("clean", "7,Renée Dubois,1204.50,2026-03-17,true\n8,\"Søren, Ærø\",0.75,2026-03-02,false\n9,,,,\n"),
        (
            "header",
            "id,customer,total,ordered_on,is_paid\n7,Renée Dubois,1204.50,2026-03-17,true\n8,\"Søren, Ærø\",0.75,2026-03-02,false\n9,,,,"
        ),
        (
            "other order and case, blanks and words",
            "Total , ID,Ordered On,Is Paid,CUSTOMER\n1204.50,7,2026-03-17,true,Renée Dubois\n0.75,8,2026-03-02,false,\"Søren, Ærø\"\n,9,,,\n"
        ),
        (
            "another column",
            "id,customer,remarks,total,ordered_on,is_paid\n7,Renée Dubois,x,1204.50,2026-03-17,true\n8,\"Søren, Ærø\",\"a,b\",0.75,2026-03-02,false\n9,,,,,\n"
        ),
        (
            "all in quotes, carriage returns",
            "\"id\",\"customer\",\"total\",\"ordered_on\",\"is_paid\"\r\n\"7\",\"Renée Dubois\",\"1204.50\",\"2026-03-17\",\"true\"\r\n\"8\",\"Søren, Ærø\",\"0.75\",\"2026-03-02\",\"false\"\r\n\"9\",,\"\",\"\",\"\"\r\n"
        ),
        (
            "a spreadsheet of central Europe",
            "id;customer;total;ordered_on;is_paid\n7;Renée Dubois;1.204,50;17.03.2026;TRUE\n8;Søren, Ærø;0,75;02.03.2026;FALSE\n9;;;;\n"
        ),
        (
            "tabs, days first, blanks between thousands",
            "id\tcustomer\ttotal\tordered_on\tis_paid\n7\tRenée Dubois\t1\u{A0}204,50\t17/03/2026\t1\n8\tSøren, Ærø\t0,75\t2/3/2026\t0\n9\t\t\t\t\n"
        ),
        (
            "months first, separators at the end and below",
            "id,customer,total,ordered_on,is_paid,\n7,Renée Dubois,1204.50,3/17/2026,true,\n8,\"Søren, Ærø\",0.75,3/2/2026,false,\n9,,,,,\n,,,,,\n,,,,,\n"
        ),
        (
            "a title above",
            "Spring report,,,,\n,,,,\nid,customer,total,ordered_on,is_paid\n7,Renée Dubois,1204.50,2026-03-17,true\n8,\"Søren, Ærø\",0.75,2026-03-02,false\n9,,,,\n"
        ),
        ("old line ends", "7,Renée Dubois,1204.50,2026-03-17,true\r8,\"Søren, Ærø\",0.75,2026-03-02,false\r9,,,,\r"),
        (
            "a line that tells the separator",
            "sep=;\nid;customer;total;ordered_on;is_paid\n7;Renée Dubois;1204.50;2026-03-17;true\n8;Søren, Ærø;0.75;2026-03-02;false\n9;;;;\n"
        ),
        (
            "a blank behind each separator",
            "id, customer, total, ordered_on, is_paid\n7, Renée Dubois, 1204.50, 2026-03-17, true\n8, \"Søren, Ærø\", 0.75, 2026-03-02, false\n9, , , , \n"
        ),
        (
            "a database's NULL",
            "7|Renée Dubois|1204.50|2026-03-17|t\n8|Søren, Ærø|0.75|2026-03-02|f\n9|\\N|\\N|\\N|\\N\n"
        ),
    ]

    @Test(arguments: variants) func givesTheCleanRows(_ what: String, _ text: String) throws {
        #expect(try TextTable.orders().read(text) == TextTable.Result(rows: Self.clean), "\(what)")
    }

    @Test func encodingsAreFoundByTheirMarksOrNamed() throws {
        let text = "id,customer\n7,Renée\n"
        let table = TextTable(
            [ColumnSchema(name: "id", type: .integer), ColumnSchema(name: "customer", type: .text)], .csv)
        let expected = TextTable.Result(rows: ["7|Renée"])
        #expect(try table.read([0xEF, 0xBB, 0xBF] + Array(text.utf8)) == expected)
        let little = text.utf16.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }
        let big = text.utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }
        #expect(try table.read([0xFF, 0xFE] + little) == expected)
        #expect(try table.read(little) == expected)
        #expect(try table.read([0xFE, 0xFF] + big) == expected)
        let latin = text.unicodeScalars.map { UInt8($0.value) }
        #expect(try table.read(latin).refused.first?.contains("encoding = 'windows-1252'") == true)
        var named = table
        named.schema.options["encoding"] = "latin1"
        #expect(try named.read(latin) == expected)
    }

    @Test func whatHasTwoReadingsIsRefusedUntilAnOptionSaysWhich() throws {
        let columns = [ColumnSchema(name: "price", type: .numeric), ColumnSchema(name: "day", type: .date)]
        let text = "price;day\n1.234;04/05/2026\n"
        let refused = try TextTable(columns, .csv).read(text)
        #expect(refused.rows.isEmpty && refused.refused.first?.contains("decimal = ','") == true)
        let number = try TextTable(columns, .csv, options: ["decimal": ","]).read(text)
        #expect(number.refused.first?.contains("date_order = 'dmy'") == true)
        for (decimal, order, row) in [(",", "dmy", "1234|2026-05-04"), (".", "mdy", "1.234|2026-04-05")] {
            let table = TextTable(columns, .csv, options: ["decimal": decimal, "date_order": order])
            #expect(try table.read(text) == TextTable.Result(rows: [row]))
        }
    }

    @Test func aHeaderThatFitsNeitherByNameNorByPlaceIsRefused() throws {
        let result = try TextTable.orders().read("customer,id,betrag,ordered_on,is_paid\nA,1,2,2026-01-01,t\n")
        #expect(result.rows.isEmpty)
        #expect(
            result.refused.first?.contains("\"betrag\"") == true && result.refused.first?.contains("\"total\"") == true)
        // Where all known names stand in their places, the others are translations of theirs.
        let other = try TextTable.orders(.csv, ["header": "true"]).read(
            "id,Kunde,Betrag,Datum,bezahlt\n1,A,2,2026-01-01,t\n")
        #expect(other == TextTable.Result(rows: ["1|A|2.00|2026-01-01|t"]))
        let missing = try TextTable.orders().read("customer,total\nA,2\n")
        #expect(missing.refused.first?.contains("\"id\", which must not be null") == true)
    }

    @Test func anAnnouncedHeaderThatIsNotThereLosesNoRecord() throws {
        let result = try TextTable.orders(.csv, ["header": "true"]).read("1,A,2,2026-01-01,t\n2,B,3,2026-01-02,f\n")
        #expect(result.rows.count == 2)
    }

    @Test func linesMayBeInsideOfQuotesAndQuotesInsideOfLines() throws {
        let table = TextTable([ColumnSchema(name: "a", type: .text), ColumnSchema(name: "b", type: .text)], .csv)
        #expect(
            try table.read("\"x\ny\",5\" pipe\n z ,\"q \"\"w\"\"\"\n") == .init(rows: ["x\ny|5\" pipe", " z |q \"w\""]))
        let open = try table.read("a1,\"open\nb2,c\n")
        #expect(open.rows == ["b2|c"] && open.refused.count == 1)
    }

    @Test func aColumnMayMarkDeletions() throws {
        let table = TextTable(
            [ColumnSchema(name: "id", type: .integer), ColumnSchema(name: "v", type: .text, isNullable: false)], .csv,
            key: [0])
        let result = try table.read("_deleted,id,v\nfalse,1,a\ntrue,2,\n")
        #expect(result == TextTable.Result(rows: ["1|a"], deleted: ["2|-"]))
    }

    @Test func accountantsWriteNegativeNumbersInTheirOwnWays() throws {
        let columns = [ColumnSchema(name: "id", type: .bigint), ColumnSchema(name: "price", type: .numeric)]
        let points = "id,price\n1,−7.25\n2,(7.25)\n3,7.25-\n4,\"(1,007.25)\"\n"
        #expect(try TextTable(columns, .csv).read(points).rows == ["1|-7.25", "2|-7.25", "3|-7.25", "4|-1007.25"])
        let commas = "id;price\n1;1.007,25-\n2;(3,5)\n3;-12\n4;0,125\n"
        #expect(try TextTable(columns, .csv).read(commas).rows == ["1|-1007.25", "2|-3.5", "3|-12", "4|0.125"])
        // A price without cents, and a number with a unit.
        for text in ["5,-", "$5", "5 %"] {
            #expect(try TextTable(columns, .csv).read("id;price\n1;\(text)\n2;1,5\n").refused.count == 1, "\(text)")
        }
    }

    @Test func oneNumberShowsHowToReadTheOthers() throws {
        let columns = [ColumnSchema(name: "id", type: .bigint), ColumnSchema(name: "price", type: .numeric)]
        let commas = "id,price\n1,\"2,500\"\n2,\"1,007.25\"\n3,4\n"
        let tabs = "id\tprice\n1\t2,500\n2\t1,007.25\n3\t4\n"
        for text in [commas, tabs] {
            #expect(try TextTable(columns, .csv).read(text).rows == ["1|2500", "2|1007.25", "3|4"])
        }
        // Nothing shows whether this is 2.5 or 2500.
        #expect(try TextTable(columns, .csv).read("id,price\n1,\"2,500\"\n").refused.count == 1)
    }

    /// The first records show what stands for NULL, but a number is never one of these words.
    @Test func aLateNULLIsOneToo() throws {
        let columns = [ColumnSchema(name: "id", type: .bigint), ColumnSchema(name: "name", type: .text)]
        let text = (1...250).map { "\($0),a\n" }.joined() + "NULL,NULL\n\\N,b\n"
        #expect(try TextTable(columns, .csv).read(text).rows.suffix(2) == ["-|NULL", "-|b"])
        #expect(try TextTable(columns, .csv).read("1,\\N\n2,b\n").rows == ["1|-", "2|b"])
    }

    /// The bug: the comma came into the log without quotes and moved the columns behind it.
    @Test func aCommaBeforeTheFractionsOfASecondSeparatesNoFields() throws {
        let table = TextTable(
            [
                ColumnSchema(name: "id", type: .bigint), ColumnSchema(name: "at", type: .timestamp),
                ColumnSchema(name: "n", type: .bigint),
            ], .csv)
        let result = try table.read("id;at;n\n1;14.03.2026 08:15:30,25;\n2;2026-03-15 09:00:01,5;4\n")
        #expect(result == .init(rows: ["1|2026-03-14 08:15:30.25|-", "2|2026-03-15 09:00:01.5|4"]))
    }

    @Test func aNameThatIsTakenForAnotherIsNoted() {
        let columns = ["id", "name", "size"].map { ColumnSchema(name: $0, type: .text) }
        let layout = Array("id,name,colour\n1,a,red\n".utf8).withUnsafeBytes {
            CSVRecordFormat().layout(of: $0, isWhole: true, for: TextTable(columns, .csv).schema)
        }
        #expect(layout?.notes == ["read by position: \"colour\" as \"size\""])
    }

    private static let parts = TextTable(
        [
            ColumnSchema(name: "id", type: .bigint), ColumnSchema(name: "part", type: .text),
            ColumnSchema(name: "shelf", type: .text),
        ], .csv)

    @Test(arguments: [
        "id,shelf,part,a,b,c,d\n4,top,bolt,,,,\n", "Part\nid,shelf,part\n4,top,bolt\n",
        "Part,all,Shelf,any\nid,shelf,part\n4,top,bolt\n",
        String(repeating: "# remark\n", count: 15) + "id,shelf,part\n4,top,bolt\n",
        "id,part,shelf\r\r\n4,bolt,top\r\r\n", "id,part,shelf,note\r4,bolt,top,\"a\nb\"\r",
        ",part,shelf\n4,bolt,top\n", "id,part,part\n4,bolt,top\n",
    ])
    func theHeaderIsFound(_ text: String) throws {
        #expect(try Self.parts.read(text) == .init(rows: ["4|bolt|top"]))
    }

    @Test func oneKnownNameInAnotherPlaceForbidsReadingByPosition() throws {
        let result = try Self.parts.read("no,shelf,item\n4,top,bolt\n")
        #expect(result.rows.isEmpty && result.refused.first?.contains("\"item\"") == true)
    }

    @Test(arguments: ["id,part,shelf", "Part,,", "Part", "5,\"nut,low", "x,shelf,low"])
    func aBadLineTakesNoOtherRecordWithIt(_ line: String) throws {
        let result = try Self.parts.read("4,bolt,top\n\(line)\n6,pin,low\n7,\"cog\",top\n")
        #expect(result.rows == ["4|bolt|top", "6|pin|low", "7|cog|top"] && result.refused.count == 1)
    }

    @Test func linesThatAreLeftOutAreNoted() {
        #expect(Self.parts.notes("Stock\nMay\nid,part,shelf\n") == ["2 lines above the header: left out"])
    }

    @Test func aDecimalCommaIsNoDelimiter() throws {
        let table = TextTable([ColumnSchema(name: "a", type: .text), ColumnSchema(name: "b", type: .numeric)], .csv)
        #expect(try table.read("bolt;0,35\nnut;11,20\n").rows == ["bolt|0.35", "nut|11.20"])
        #expect(try table.read("bolt;M,35\n").rows == ["bolt;M|35"])
        #expect(try table.read("bolt;8,35\nnut,20\n").rows == ["bolt;8|35", "nut|20"])
    }

    @Test func aNumberThatASpreadsheetHasCutIsRefused() throws {
        let result = try Self.parts.read("4.00638E+12,a,b\n2e+05,c,d\n")
        #expect(result.rows == ["200000|c|d"] && result.refused.first?.contains("lost digits") == true)
    }

    @Test(arguments: [
        ("mail\nkim@example.com\n", "kim@example.com"), ("seat,phone\n12E,+15555550123\n", "12E|+15555550123"),
        (",part\n0,bolt\n", "0|bolt"), ("bolt;0,35\nnut;1,20\n", "bolt|0.35"),
    ])
    func aDescribedTableReadsItsFile(_ text: String, _ first: String) throws {
        let description = Array(text.utf8).withUnsafeBytes { InputDescription($0, isWhole: true) }
        var table = Self.parts
        table.schema = try #require(description).schema
        #expect(try table.read(text).rows.first == first)
    }

    @Test func emptyQuotesAreAnEmptyValueIfTheTypeHasOne() throws {
        let types: [DataType] = [.integer, .character, .date]
        let table = TextTable(types.map { ColumnSchema(name: $0.name, type: $0) }, .csv)
        #expect(try table.read("1,\"\",\"\"\n2,,\n").rows == ["1||-", "2|-|-"])
    }

    /// A record without quotes is converted in one pass.
    @Test(arguments: [".", ","]) func quotesAroundTheFirstFieldChangeNothing(decimal: String) throws {
        let table = TextTable.orders(.csv, ["delimiter": "|", "header": "false", "decimal": decimal])
        var rng = EngineRandom(seed: 1)
        let lines: [String] = (0..<1000).map { _ in
            let name: String = (0..<rng.below(130)).map { _ in rng.pick(["a", "b", " ", "é", ","]) }.joined()
            let total: String = (0..<rng.below(7)).map { _ in rng.pick(["0", "1", "23", "456", ".", ",", "-", " "]) }
                .joined()
            return "|\(name)|\(total)|2026-03-17" + rng.pick(["|t", "|t", "|", "|t||", "|t|x", ""])
        }
        let (plain, quoted) = (
            try table.read(lines.map { "7\($0)\n" }.joined()), try table.read(lines.map { "\"7\"\($0)\n" }.joined())
        )
        #expect(plain == quoted && plain.rows.count > 200 && plain.refused.count > 200)
    }
}
