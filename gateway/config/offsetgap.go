package config

import "github.com/polylog-broker/polylog/logstore/restored"

const autoGap = restored.AutoGap

// offsetGap is a number of offsets, or "auto".
type offsetGap struct{ number }

func offsetGapOf(to *int) offsetGap { return offsetGap{number{to, 0, restored.GapMax}} }

func (v offsetGap) allowed() string { return v.number.allowed() + ", or auto" }

func (v offsetGap) parse(s string) error {
	if s == "auto" {
		*v.to = autoGap
		return nil
	}
	if err := v.number.parse(s); err != nil {
		return err
	}
	return v.number.check()
}

func (v offsetGap) text() string {
	if *v.to == autoGap {
		return "auto"
	}
	return v.number.text()
}

func (v offsetGap) check() error {
	if *v.to == autoGap {
		return nil
	}
	return v.number.check()
}
