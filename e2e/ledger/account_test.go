package ledger

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// fault is a broken rule. Two faults with the same format count as the same one while shrinking.
type fault struct{ format, text string }

func (f *fault) Error() string { return f.text }

func faultf(format string, args ...any) error { return &fault{format, fmt.Sprintf(format, args...)} }

// numbers is a set of messages. A message's body is its number, and numbers rise.
type numbers map[int]bool

func (s numbers) sorted() []int { return slices.Sorted(maps.Keys(s)) }

// account is what one topic owes to whom.
type account struct {
	last      int     // the latest number
	open      []int   // written in the open transaction
	confirmed numbers // all that may ever be seen

	// owed is what the queue has not handed out for good: to AMQP, to the share group of its name, or
	// to the group that it is moved to.
	owed numbers
	// Operations have announced that so many of the owed messages up to lostUpTo are gone.
	lost, lostUpTo int

	unread map[string]numbers // by reader under until-read
}

func newAccount() account {
	return account{confirmed: numbers{}, owed: numbers{}, unread: map[string]numbers{}}
}

// number returns the numbers of n new messages.
func (a *account) number(n int) (ms []int) {
	for range n {
		a.last++
		ms = append(ms, a.last)
	}
	return ms
}

func (a *account) confirm(ms []int) {
	for _, m := range ms {
		a.confirmed[m], a.owed[m] = true, true
		for _, unread := range a.unread {
			unread[m] = true
		}
	}
}

// waiting returns how many messages the queue has.
func (a *account) waiting() int { return len(a.owed) - a.lost }

// due returns the messages of a set that no open transaction can hold up.
func (a *account) due(s numbers) []int {
	return slices.DeleteFunc(s.sorted(), func(m int) bool { return len(a.open) > 0 && m > a.open[0] })
}

// takeable returns how many messages the queue must be able to hand out now.
func (a *account) takeable() int { return max(len(a.due(a.owed))-a.lost, 0) }

// announceLoss notes that n of the messages so far are gone, whichever they are.
func (a *account) announceLoss(n int) {
	if n > 0 {
		a.lost, a.lostUpTo = a.lost+n, a.last
	}
	if a.waiting() == 0 {
		a.owed, a.lost = numbers{}, 0
	}
}

// see checks a message that any reader has got.
func (a *account) see(body []byte) (int, error) {
	m, err := strconv.Atoi(strings.TrimSuffix(string(body), padding))
	if err != nil || !a.confirmed[m] {
		return 0, faultf("message %.40q was seen, which nobody has committed", body)
	}
	return m, nil
}

// handOut checks a message that the queue has delivered, and notes whether it is settled.
func (a *account) handOut(body []byte, settled bool) error {
	m, err := a.see(body)
	if err != nil {
		return err
	}
	if !a.owed[m] {
		return faultf("message %d was handed out, although it was settled or announced as gone", m)
	}
	if settled {
		delete(a.owed, m)
	}
	if doubtful := slices.DeleteFunc(a.owed.sorted(), func(m int) bool { return m > a.lostUpTo }); len(doubtful) < a.lost {
		return faultf("%d messages were announced as gone, but only %v can be", a.lost, doubtful)
	}
	return nil
}

// missing is the fault of a queue that hands out nothing although it should.
func (a *account) missing() error {
	return faultf("the queue hands out nothing; it owes %v, of which %d were announced as gone", a.due(a.owed), a.lost)
}

// read notes a message that a reader under until-read has got. Such a reader may get it again.
func (a *account) read(reader string, body []byte) error {
	m, err := a.see(body)
	delete(a.unread[reader], m)
	return err
}

// checkRead returns a fault unless the reader has got all that it can.
func (a *account) checkRead(reader string) error {
	if missed := a.due(a.unread[reader]); len(missed) > 0 {
		return faultf("the "+reader+" never got %v", missed)
	}
	return nil
}

// checkNothingUnread returns a fault if a deletion that announces no loss has cost a reader
// messages.
func (a *account) checkNothingUnread(how string) error {
	for reader, unread := range a.unread {
		if len(unread) > 0 {
			return faultf(how+" deleted %v, which the %s had not read", unread.sorted(), reader)
		}
	}
	return nil
}
