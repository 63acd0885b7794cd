package auth

// Matches reports whether the hash is that of a password. It is for tools: unlike a login, it does
// not limit concurrent hashing.
func (p Password) Matches(password string) bool {
	s, err := readHash(p.hash, p.algorithm)
	return err == nil && s.matches(password)
}
