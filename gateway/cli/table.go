package cli

// commands returns the table of polylog's commands, in the order in which help lists them.
func commands() (table []Command) {
	group := func(heading string, members ...Command) {
		members[0].heading = heading
		table = append(table, members...)
	}
	group("Run a broker", serveCommand(), statusCommand(), readyCommand(), probeCommand(), configCommand(), clusterCommand())
	group("Messages and clients", topicCommand(), groupCommand(), queueCommand(), exchangeCommand(), connectionCommand(),
		traceCommand(), policyCommand(), schemaCommand())
	group("Access", userCommand(), vhostCommand(), permissionCommand(), limitCommand(), certsCommand())
	group("Migration", planCommand(), moveCommand(), linkCommand(), importsCommand(), exportCommand())
	group("Storage and recovery", diskCommand(), checkCommand(), backupCommand(), restoreCommand(), tierCommand())
	group("Other", benchCommand(), completionCommand(), versionCommand(), helpCommand())
	return table
}
