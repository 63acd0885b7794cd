// Package cli is the polylog command line: a table of commands, and the code that they share.
//
// A command writes its result to Stdout, where control characters are escaped, and everything else
// to Stderr. The exit status is 0 for success, 1 for a failure and 2 for wrong usage. `polylog help
// X` and `polylog X -h` print the same. A command only reads its flags, calls the package that does
// the work, and prints.
//
// To add a command, write a file with a function that returns its Command, and list that function
// in commands (table.go). Env.Flags and Env.Parse give all commands the same flags, usage and
// errors. A command with subcommands, such as `polylog bench`, calls Dispatch with a second table.
//
// Start reading at command.go. The caller is main.go.
package cli
