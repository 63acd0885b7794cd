package oracle

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// These are the steps of docs/migrate/from-kafka.md, and the checks of what the command says
// meanwhile.

const (
	ticksMax = 1000
	// roundsMax is how many times the operator lets the command settle before an objection counts.
	roundsMax = 6
)

// clock names a topic and its group. The group's offset shows that the command has made a round.
func (p *kafkaPlay) clock() string { return p.prefix + "clock" }

func (p *kafkaPlay) importLine(topics, flags string) string {
	return fmt.Sprintf("import kafka %s -acls=false -topics %s -groups %s.* %s", p.old.address, topics, p.prefix, flags)
}

func (p *kafkaPlay) startCommand() {
	if p.operator != nil {
		p.operator.noise = p.clock()
		p.operator.follow(p.importLine(p.prefix+".*", "-follow -back"))
		p.isFollowing, p.isSettled = true, false
	}
}

func (p *kafkaPlay) stopCommand() {
	if p.isFollowing = false; p.operator != nil {
		p.operator.kill()
	}
}

// settle returns when the command has made a whole round since the last change of a topic.
func (p *kafkaPlay) settle() {
	p.t.Helper()
	if !p.isFollowing || p.isSettled {
		return
	}
	for range 2 {
		p.ticks++
		var tick kadm.Offsets
		tick.AddOffset(p.clock(), 0, p.ticks, -1)
		p.old.commit(p.clock(), nil, tick)
		c := p.here.client()
		p.operator.await("a round of the command", func() error {
			time.Sleep(300 * time.Millisecond) // bounds the load
			offsets, err := kadm.NewClient(c).FetchOffsets(p.t.Context(), p.clock())
			if o, _ := offsets.Lookup(p.clock(), 0); o.At != p.ticks {
				return errors.Join(err, fmt.Errorf("it has copied tick %d, and not %d", o.At, p.ticks))
			}
			return nil
		})
		c.Close()
	}
	p.isSettled = true
	for _, g := range p.groups {
		g.hasRun = false
	}
}

// within gives the command some rounds to make a condition true.
func (p *kafkaPlay) within(rounds int, condition func(status map[string]row) bool) bool {
	for range rounds {
		if p.settle(); condition(p.operator.status()) {
			return true
		}
		p.isSettled = false
	}
	return false
}

func (p *kafkaPlay) isNamed(t *kafkaTopic) bool {
	return p.within(2, func(status map[string]row) bool { return status[t.name].Trouble != "" })
}

// mayMove waits for the line that lets a group move. A group may be held only with a reason, and
// only if one of its topics is hurt.
func (p *kafkaPlay) mayMove(g *kafkaGroup) bool {
	if g.habit == keepsOffsets {
		return true
	}
	g.stop()
	p.isSettled = p.isSettled && !g.hasRun
	rounds, isHurt := roundsMax, slices.ContainsFunc(g.topics, func(t *kafkaTopic) bool { return t.isHurt })
	if isHurt {
		rounds = 2
	}
	line, objection := fmt.Sprintf("group %q has no members, and can start on either side", g.name), ""
	if p.within(rounds, func(status map[string]row) bool {
		objection = status[g.name].objection()
		return objection == "" && (status[g.name].Verdict == "may move" || strings.Contains(p.operator.said()[g.stoppedAt:], line))
	}) {
		return true
	}
	if objection == "" {
		p.t.Errorf("group %s is not announced, and the status gives no reason (hurt: %t)", g.name, isHurt)
	} else if !isHurt {
		p.t.Errorf("group %s is held without a cause: %s", g.name, objection)
	}
	return false
}

func (p *kafkaPlay) canMove(g *kafkaGroup) bool {
	return p.operator != nil && g.habit != onlyListens && len(g.subscription()) > 0
}

func (p *kafkaPlay) moveGroup(g *kafkaGroup) {
	if !p.canMove(g) || !p.mayMove(g) {
		return
	}
	if g.side == p.old {
		g.side = p.here
	} else {
		g.side = p.old
	}
}

// takeBack starts a group at the old broker. If it has to wait, it may repeat records there.
func (p *kafkaPlay) takeBack(g *kafkaGroup) {
	if p.canMove(g) && g.side != p.old {
		g.mayRepeat, g.side = !p.mayMove(g) || g.mayRepeat, p.old
	}
}

func (p *kafkaPlay) moveProducers(t *kafkaTopic) {
	if p.operator == nil {
		return
	}
	if t.side == p.old {
		p.finish(t)
	} else {
		p.reopen(t)
	}
	p.isSettled = false
}

func (p *kafkaPlay) finish(t *kafkaTopic) {
	rounds, objection := roundsMax, ""
	if t.isHurt {
		rounds = 2
	}
	if !p.within(rounds, func(status map[string]row) bool { objection = status[t.name].objection(); return objection == "" }) {
		if !t.isHurt {
			p.t.Errorf("topic %s is held without a cause: %s", t.name, objection)
		}
		return
	}
	output, status := p.operator.run(p.importLine(t.name, "-finish"), nil)
	if status != 0 {
		p.t.Fatalf("the status lets %s move, and -finish ends with %d:\n%s", t.name, status, output)
	}
	if strings.Contains(output, "NOT copied") { // the command that follows copies everything
		p.t.Errorf("-finish warns of something that is untrue:\n%s", output)
	}
	t.side = p.here
}

// reopen takes the producers back. If the offsets differ, the topic is imported afresh.
func (p *kafkaPlay) reopen(t *kafkaTopic) {
	p.settle()
	if _, status := p.operator.run("import reopen "+t.name, nil); status != 0 {
		for _, g := range p.readersOf(t) {
			p.takeBack(g)
		}
		p.operator.await("the way back", func() error {
			if output, _ := p.operator.run("import reopen "+t.name, nil); strings.Contains(output, "do not delete it yet") {
				p.isSettled = false
				p.settle()
				return errors.New(output)
			}
			return nil
		})
		p.here.delete(t.name)
	}
	t.side = p.old
}

// checkWhoRemains is the look before the command is stopped for good.
func (p *kafkaPlay) checkWhoRemains() {
	for _, g := range p.groups {
		if p.operator == nil || g.habit != onlyListens || len(g.subscription()) == 0 {
			continue
		}
		if !p.within(2, func(status map[string]row) bool { return status[g.name].ConsumersThere > 0 }) {
			p.t.Errorf("the status does not show the member of %s at the old broker", g.name)
		}
	}
}
