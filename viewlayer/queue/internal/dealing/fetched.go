package dealing

// Fetched returns how many of the registration's messages Fetch has returned.
func (s *Registration[C]) Fetched() int64 { return s.got }
