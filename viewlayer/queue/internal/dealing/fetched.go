package dealing

func (s *Registration[C]) Fetched() int64 { return s.got }
