package import ArgumentParser

/// Lists this module's commands for the root command in the module Node, so that their types need not be visible there.
/// These commands only talk to a node or work on files, and run no node in their own process.
package enum Subcommand {
    package static var admin: any ParsableCommand.Type { AdminCommand.self }
    package static var backfill: any ParsableCommand.Type { BackfillCommand.self }
    package static var connector: any ParsableCommand.Type { ConnectorCommand.self }
    package static var describe: any ParsableCommand.Type { DescribeCommand.self }
    package static var erase: any ParsableCommand.Type { EraseCommand.self }
    package static var initialise: any ParsableCommand.Type { InitCommand.self }
    package static var letters: any ParsableCommand.Type { LettersCommand.self }
    package static var login: any ParsableCommand.Type { LoginCommand.self }
    package static var logout: any ParsableCommand.Type { LogoutCommand.self }
    package static var new: any ParsableCommand.Type { NewCommand.self }
    package static var plan: any ParsableCommand.Type { PlanCommand.self }
    package static var push: any ParsableCommand.Type { PushCommand.self }
    package static var replay: any ParsableCommand.Type { ReplayCommand.self }
    package static var status: any ParsableCommand.Type { StatusCommand.self }
    package static var tail: any ParsableCommand.Type { TailCommand.self }
    package static var token: any ParsableCommand.Type { TokenCommand.self }
    package static var trace: any ParsableCommand.Type { TraceCommand.self }
    package static var why: any ParsableCommand.Type { WhyCommand.self }
}
