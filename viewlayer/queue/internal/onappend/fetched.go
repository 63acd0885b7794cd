package onappend

func (s *Registration[C]) Fetched() int64 { return s.got }
