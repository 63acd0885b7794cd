package queue

import "testing"

func TestASingleNodeRequeuesWhatItHeldInAClustersEpochOfTheSameNumber(t *testing.T) {
	t.Parallel()
	s := newStand(t, func(o *Options) { o.Epoch = 1 }) // as a cluster gives it
	s.declare("q")
	s.publish("q", "held")
	s.get("q", s.holder("worker"))
	s.topics, s.v = s.open("n1")
	if n := s.ready("q"); n != 1 || s.v.epoch != 1 {
		t.Errorf("%d messages are ready in epoch %d", n, s.v.epoch)
	}
}
