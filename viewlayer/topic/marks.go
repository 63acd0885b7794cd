package topic

// Marks are facts about a topic that only the broker sets. They are stored among the settings,
// under names that no setting has, so that the format of a topic's value stays the same.
const (
	markAdopted       = ".adopted"
	markImplicit      = ".implicit"
	markPolicyChanged = ".policy-changed"
	markMovedTo       = ".moved-to"
	markImporting     = ".importing"
	markUndelivered   = ".undelivered"
)

func (t *Topic) marks() map[string]string {
	marks := map[string]string{}
	if t.Adopted {
		marks[markAdopted] = t.encodeAdoption()
	}
	if t.Implicit != Explicit {
		marks[markImplicit] = t.Implicit.String()
	}
	if t.policyChanged {
		marks[markPolicyChanged] = ""
	}
	if t.MovedTo != "" {
		marks[markMovedTo] = t.MovedTo
	}
	t.imposed.addMarks(marks)
	if t.Importing {
		marks[markImporting] = ""
	}
	if t.Undelivered {
		marks[markUndelivered] = ""
	}
	return marks
}

// readMark notes a stored mark, and reports whether name is that of a mark.
func (t *Topic) readMark(name, value string) bool {
	switch name {
	case markAdopted:
		t.readAdoption(value)
	case markImplicit:
		if !t.readNotes(value) {
			t.Implicit = parseImplicit(value)
		}
	case markPolicyChanged:
		t.policyChanged = true
	case markMovedTo:
		t.moveTo(value)
	case markImporting:
		t.Importing = true
	case markUndelivered:
		t.Undelivered = true
	default:
		return t.readImposed(name, value)
	}
	return true
}
