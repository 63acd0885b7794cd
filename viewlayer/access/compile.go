package access

// CompilePattern reads an unanchored expression as a permission has it. The function that it returns
// fails for a name on which the expression backtracks too long. The error is an *InvalidError.
func CompilePattern(pattern string) (matches func(name string) (bool, error), err error) {
	return compile(pattern)
}
