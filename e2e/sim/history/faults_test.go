package history

import (
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// fault is something that happens to the broker: a failure, an operator's command, or a scene. One
// of its four functions is set, and returns when the fault is over.
type fault struct {
	family       string        // of faults that hurt alike; "" if it is drawn by a rule of its own
	most         time.Duration // the longest time for which it is drawn
	every        int           // a scene is in one of so many histories; 0 stands for sceneEvery
	needsCluster bool
	alone        bool // the cluster heals before and after it, and later faults are put off that long
	mild         bool // it is no reason for an election
	onLink       bool // it hurts the next node as much
	imports      bool // it is a scene with an old broker
	noAck        bool // it is a scene that addNoAck draws

	onNode func(w *world, b *harness.Broker, hold time.Duration)
	onAll  func(w *world, hold time.Duration)
	onFlow func(w *world, f *flow, hold time.Duration)
	scene  func(s scene, hold time.Duration)
	fits   func(*flow) bool // the flows of onFlow
}

var faults map[string]fault

// The table refers to functions that read it, so it cannot be the variable's initial value.
func init() {
	const short, long = 8 * time.Second, 25 * time.Second
	faults = map[string]fault{
		"kill":  {family: "crash", most: long, onNode: restart((*harness.Broker).Kill)},
		"stop":  {family: "crash", most: short, onNode: restart(stop)},
		"power": {family: "crash", most: long, onNode: restart((*harness.Broker).CutPower)},
		"pause": {family: "stall", most: long, onNode: pause},
		"crawl": {family: "slowness", most: short, onNode: crawl, mild: true},
		"clock": {family: "slowness", most: long, onNode: wrongClock, mild: true},

		"slow":   {family: "slowness", most: long, onNode: sickDisk(sim.DiskFault{Delay: 300 * time.Millisecond}), mild: true},
		"hang":   {family: "stall", most: long, onNode: sickDisk(sim.DiskFault{Hung: true})},
		"freeze": {family: "stall", most: long, onNode: sickDisk(sim.DiskFault{Hung: true, Writes: true})},

		"remount": {most: 8 * time.Second, onNode: remount},

		"unsynced":       {most: 4 * time.Second, onAll: delaySyncs},
		"unsynced-crash": {most: 4 * time.Second, onAll: crashBeforeSync},

		"unplug":  {family: "slowness", most: long, onNode: cut(theClients, true, true), mild: true},
		"isolate": {family: "cut", most: long, onNode: cut(otherNodes, true, true), needsCluster: true},
		"mute":    {family: "cut", most: long, onNode: cut(otherNodes, true, false), needsCluster: true},
		"deafen":  {family: "cut", most: long, onNode: cut(otherNodes, false, true), needsCluster: true},
		"sever":   {family: "cut", most: long, onNode: cut(nextNode, true, true), needsCluster: true, onLink: true},
		"oneway":  {family: "cut", most: long, onNode: cut(nextNode, true, false), needsCluster: true, onLink: true},
		"expire":  {most: time.Second, onNode: expire, needsCluster: true},
		"bind":    {most: 400 * time.Millisecond, onNode: bindElsewhere, needsCluster: true},
		"thin":    {family: "slowness", most: long, onNode: thin, needsCluster: true, mild: true},

		"drop":    {family: "client", most: 20 * time.Millisecond, onNode: dropClients, mild: true},
		"relapse": {family: "recovery", most: long, onNode: relapse},
		"adopt":   {family: "command", most: short, onNode: adopt},

		"blackout": {family: "crash", most: short, onAll: restartAll((*harness.Broker).Kill), needsCluster: true},
		"outage":   {family: "crash", most: short, onAll: restartAll((*harness.Broker).CutPower), needsCluster: true},
		"surge":    {most: time.Second, onAll: surge},
		"calm":     {onAll: func(*world, time.Duration) {}, mild: true}, // playFaults heals
		"idle":     {onAll: idle, alone: true},

		"bucket":      {family: "bucket", most: long, onFlow: loseBucket, fits: isTiered},
		"slow-bucket": {family: "bucket", most: long, onFlow: sickBucket(sim.MountFault{Delay: 2 * time.Second}), fits: isTiered},
		"hung-bucket": {family: "bucket", most: long, onFlow: sickBucket(sim.MountFault{Hung: true}), fits: isTiered},
		"full-bucket": {family: "bucket", most: long, onFlow: sickBucket(sim.MountFault{Full: true}), fits: isTiered},

		"local":  {most: short, onFlow: writeLocally, fits: isDirect},
		"sweep":  {most: short, onNode: sweepBeforeCommit},
		"revive": {most: long, onAll: restoreFromBucket, alone: true},

		"reset":  {most: time.Second, onNode: resetLinks, needsCluster: true, alone: true},
		"desert": {most: long, onAll: desert, needsCluster: true, alone: true},

		"wipe":    {family: "repair", most: long, onNode: restart(wipe), needsCluster: true, alone: true},
		"replace": {family: "repair", most: short, onNode: replace, needsCluster: true, alone: true},
		"restore": {family: "repair", most: short, onAll: restore, alone: true},

		"move":    {family: "handover", most: long, onFlow: move, fits: isMovable},
		"purge":   {family: "command", onFlow: purge, fits: isQueue},
		"redrive": {family: "command", onFlow: redrive, fits: keeps},
		"grow":    {family: "command", onFlow: grow, fits: func(f *flow) bool { return !f.has("priority") }},
		"hold":    {family: "handover", most: short, onFlow: pauseQueue, fits: isQueue},
		"policy":  {family: "command", most: long, onFlow: applyPolicy, fits: func(f *flow) bool { return f.has("policy") }},
		"rush":    {most: 800 * time.Millisecond, onFlow: rush, fits: anyFlow},
		"grant":   {most: long, onFlow: grant, fits: anyFlow},

		"withdraw": {onFlow: withdraw, fits: isQueue},

		"name":   {most: short, scene: shareName},
		"poison": {scene: poison},
		"leave":  {most: short, scene: rejectAndLeave},
		"glance": {scene: glanceAtRetained},
		"link":   {scene: carryByLinks},
		"admin":  {scene: administerAtOnce},
		"heap":   {scene: killHeap, every: heapEvery},
		"call":   {most: short, scene: callService, noAck: true},
		"both":   {most: long, scene: joinBothSides, imports: true},
		"back":   {scene: flowBack, imports: true},

		"capture": {scene: capturePublishes},
		"cutover": {most: short, scene: cutOverAndBack},
		"quota":   {most: short, scene: fillQuota},
		"ration":  {most: long, scene: rationStorage, every: 6},
		"alarm":   {most: long, scene: raiseDiskAlarm, every: 8},
		"swap":    {most: long, scene: swapWorkers},
		"work":    {most: short, scene: workWithoutConfirms},
	}
}

// playFaults returns when the script's time and all faults are over, and the cluster has healed.
func (w *world) playFaults() {
	var running sync.WaitGroup
	w.faulty.Store(true)
	defer w.faulty.Store(false)
	began := time.Now()
	await := func(at time.Duration) { time.Sleep(time.Until(began.Add(at))) }
	for _, s := range w.script.all(names(faults)...) {
		switch f := faults[s.verb]; {
		case !w.isCluster() && (f.needsCluster || s.arg(0) == "n2" || s.arg(0) == "n3"):
			w.ignore(s)
		case w.outside != nil && (s.verb == "restore" || s.verb == "revive"): // its operator would have to delete the stream
			w.ignore(s)
		case s.verb == "calm":
			running.Wait()
			w.heal()
			began = time.Now().Add(-s.at)
		case f.alone:
			running.Wait()
			w.heal()
			await(s.at)
			w.inject(s)
			w.heal()
			began = time.Now().Add(-s.at)
		default:
			await(s.at)
			running.Go(func() { w.inject(s) })
		}
	}
	running.Wait()
	if w.hasHadFaults() {
		w.keepVisits(time.Now())
	}
	w.heal()
	await(w.script.length())
}

func (w *world) hasHadFaults() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.unhealed) > 0
}

// inject does nothing if the target is missing, or has another fault already.
func (w *world) inject(s step) {
	f := faults[s.verb]
	var do func()
	var free func()
	var hurt []*harness.Broker
	switch {
	case f.scene != nil:
		w.playScene(s)
		return
	case f.onFlow != nil:
		target := w.flow(s.arg(0))
		if target == nil || !oneFlow(target) || !f.fits(target) {
			w.ignore(s)
			return
		}
		do, free = func() { f.onFlow(w, target, s.hold) }, func() {}
		if s.verb != "rush" && s.verb != "withdraw" { // these may overlap with other commands
			free = w.reserveFlow(target)
		}
	case f.onNode != nil:
		b := w.victim(s.arg(0))
		do, free = func() { f.onNode(w, b, s.hold) }, w.reserveNodes(b)
		if free != nil && rand.IntN(2) == 0 { // applications give up on a node that does not answer
			dropClients(w, b, min(s.hold, 4*time.Second))
		}
		s.args, hurt = []string{b.Name}, []*harness.Broker{b}
		if f.onLink {
			hurt = append(hurt, w.after(b, 1))
		}
	default:
		do, free = func() { f.onAll(w, s.hold) }, w.reserveNodes(w.cluster.Nodes...)
		hurt = w.cluster.Nodes
	}
	if free == nil {
		w.note("skipped", "FAULT %v is skipped, because its target has another", s)
		return
	}
	defer free()
	if f.onFlow == nil && !f.mild {
		defer w.elections.excuse(aftermath)()
	}
	for _, b := range hurt {
		defer w.hurt[b].excuse(resumeLimit)()
		defer w.trouble(b)()
	}
	if f.family == "bucket" {
		defer w.during(&w.lostBuckets, resumeLimit)()
	}
	if f.onFlow == nil || f.family == "bucket" {
		defer w.during(&w.unhealed, resumeLimit+wholeLimit)()
	}
	w.note("faults", "FAULT %v", s)
	do()
	w.note("", "FAULT %v is over", s)
}

// reserveFlow returns nil if another command is under way.
func (w *world) reserveFlow(f *flow) (free func()) {
	if !f.operator.TryLock() {
		return nil
	}
	return f.operator.Unlock
}

// reserveNodes returns nil if one of the nodes has a fault.
func (w *world) reserveNodes(nodes ...*harness.Broker) (free func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.ContainsFunc(nodes, func(b *harness.Broker) bool { return w.sick[b] }) {
		return nil
	}
	for _, b := range nodes {
		if w.sick[b], w.upset = true, true; b.Ended() {
			w.wrong("nodes", "%s has exited by itself", b.Name)
		}
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, b := range nodes {
			delete(w.sick, b)
		}
	}
}

// victim returns the node of a name or a cue, the cluster's leader, or that of the replicated log.
func (w *world) victim(who string) *harness.Broker {
	if w.cues[who] != nil {
		return w.awaitCue(who)
	}
	for _, b := range w.cluster.Nodes {
		w.mu.Lock()
		isSick := w.sick[b]
		w.mu.Unlock()
		if who != "leader" && who != "order" || isSick {
			continue
		}
		if s, err := b.Status(); err == nil && who == "leader" {
			who = s.Leader
		} else if err == nil {
			who, _, _ = strings.Cut(s.Order.Leader, "-")
		}
	}
	return w.cluster.Nodes[max(0, slices.IndexFunc(w.cluster.Nodes, func(b *harness.Broker) bool { return b.Name == who }))]
}

func restart(end func(*harness.Broker) error) func(*world, *harness.Broker, time.Duration) {
	return func(w *world, b *harness.Broker, hold time.Duration) {
		w.must(end(b))
		time.Sleep(hold)
		w.must(b.Begin())
	}
}

func restartAll(end func(*harness.Broker) error) func(*world, time.Duration) {
	return func(w *world, hold time.Duration) {
		var all sync.WaitGroup
		for _, b := range w.cluster.Nodes {
			all.Go(func() { restart(end)(w, b, hold/2+rand.N(hold/2+1)) })
		}
		all.Wait()
	}
}

// relapse kills a node, and hits it again while it starts.
func relapse(w *world, b *harness.Broker, hold time.Duration) {
	w.must(b.Kill())
	w.must(b.Begin())
	w.awaitPhase(b)
	second := []string{"kill", "power", "hang"}[rand.IntN(3)]
	if w.isCluster() && rand.IntN(3) > 0 {
		second = "isolate"
	}
	w.note("", "FAULT %s follows on %s", second, b.Name)
	faults[second].onNode(w, b, hold)
}

// stop is SIGTERM. A node that other faults keep from ending cleanly may say so by its status, or
// be killed as a service manager would.
func stop(b *harness.Broker) error {
	_ = b.Stop()
	return nil
}

// dropClients makes the clients of a node close their connections within a time, whatever they
// are waiting for.
func dropClients(w *world, b *harness.Broker, within time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.clients {
		if c.at == b {
			time.AfterFunc(rand.N(within+1), c.hangUp)
		}
	}
}

func wipe(b *harness.Broker) error {
	if err := b.CutPower(); err != nil {
		return err
	}
	return os.RemoveAll(b.Dir)
}

func pause(w *world, b *harness.Broker, hold time.Duration) {
	w.must(b.Pause())
	time.Sleep(hold)
	w.must(b.Resume())
}

// crawl is a machine that has a tenth of its time for the node.
func crawl(w *world, b *harness.Broker, hold time.Duration) {
	for end := time.Now().Add(hold); time.Now().Before(end); time.Sleep(30 * time.Millisecond) {
		pause(w, b, 270*time.Millisecond)
	}
}

// wrongClock leaves a cluster a majority of right clocks, and spares a single node the largest
// error. A broker without a right clock to go by would hold a delayed message for an hour.
func wrongClock(w *world, b *harness.Broker, hold time.Duration) {
	if !w.skewing.TryLock() {
		return
	}
	defer w.skewing.Unlock()
	errors := []time.Duration{500 * time.Millisecond, 20 * time.Second}
	if w.isCluster() {
		errors = append(errors, time.Hour)
	}
	skew := errors[rand.IntN(len(errors))]
	defer w.during(&w.hurt[b].skews, skew+aftermath)() // the true time has to pass the times that were stored
	b.Host().SetClock(skew * time.Duration(1-2*rand.IntN(2)))
	time.Sleep(hold)
	b.Host().SetClock(0)
}

func sickDisk(f sim.DiskFault) func(*world, *harness.Broker, time.Duration) {
	return func(w *world, b *harness.Broker, hold time.Duration) {
		b.Host().SetDisk(f)
		time.Sleep(hold)
		b.Host().SetDisk(w.usualDisk())
	}
}

// remount makes a disk read-only while all clients hurry, so that commits fail on connections that
// live on. The node then needs a restart.
func remount(w *world, b *harness.Broker, hold time.Duration) {
	b.Host().SetDisk(sim.DiskFault{ReadOnly: true})
	for _, f := range w.flows {
		go rush(w, f, 20*time.Millisecond)
	}
	time.Sleep(hold)
	_ = b.Kill() // it may have given up by itself
	b.Host().SetDisk(w.usualDisk())
	w.must(b.Begin())
}

func (w *world) usualDisk() sim.DiskFault { return sim.DiskFault{Delay: w.script.duration("syncs")} }

// thin leaves a node the 2 Mbit/s to each other node that the manual asks for.
func thin(_ *world, b *harness.Broker, hold time.Duration) {
	b.Host().Throttle(1 << 20)
	time.Sleep(hold)
	b.Host().Throttle(0)
}

func theClients(*world, *harness.Broker) []*sim.Host { return []*sim.Host{sim.Clients()} }

func nextNode(w *world, b *harness.Broker) []*sim.Host { return otherNodes(w, b)[:1] }

func otherNodes(w *world, b *harness.Broker) (hosts []*sim.Host) {
	for i := 1; i < w.nodes; i++ {
		hosts = append(hosts, w.after(b, i).Host())
	}
	if w.outside != nil { // they are reached through it
		hosts = append(hosts, w.outside)
	}
	return hosts
}

// after returns the node that is some places after another, in a ring.
func (w *world) after(b *harness.Broker, places int) *harness.Broker {
	return w.cluster.Nodes[(slices.Index(w.cluster.Nodes, b)+places)%w.nodes]
}

// cut holds back what a node sends to some hosts, what it receives from them, or both.
func cut(others func(*world, *harness.Broker) []*sim.Host, sent, received bool) func(*world, *harness.Broker, time.Duration) {
	return func(w *world, b *harness.Broker, hold time.Duration) {
		for _, other := range others(w, b) {
			if sent {
				defer b.Host().Cut(other)()
			}
			if received {
				defer other.Cut(b.Host())()
			}
		}
		time.Sleep(hold)
	}
}

func isTiered(f *flow) bool { return f.has("tier", "direct") }

// sickBucket gives the bucket a fault, which the end of another flow's may cut short.
func sickBucket(fault sim.MountFault) func(*world, *flow, time.Duration) {
	return func(w *world, _ *flow, hold time.Duration) {
		sim.SetMount(w.bucket, fault)
		time.Sleep(hold)
		sim.SetMount(w.bucket, sim.MountFault{})
	}
}

// loseBucket takes the bucket's directory away, as a lost mount does.
func loseBucket(w *world, _ *flow, hold time.Duration) {
	if os.Rename(w.bucket, w.bucket+".away") == nil { // it may be away for another flow
		time.Sleep(hold)
		w.must(os.Rename(w.bucket+".away", w.bucket))
	}
}

// withoutClients disconnects all clients while something happens.
func (w *world) withoutClients(do func()) {
	w.rest()
	late := w.watch(patience, "all rest")
	w.activity.Lock()
	late.Stop()
	defer w.activity.Unlock()
	do()
	w.awake, w.rest = context.WithCancel(context.Background())
}

func idle(w *world, hold time.Duration) { w.withoutClients(func() { time.Sleep(hold) }) }
