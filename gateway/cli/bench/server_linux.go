//go:build linux && !portable

package bench

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// server represents the broker's local processes, one per node, and their descendants. It is nil if
// any node is remote or not visible, because partial measurements would look like the total.
type server struct{ pids []int }

// watchServer finds the processes that listen at some addresses, host:port.
func watchServer(addresses ...string) *server {
	s := &server{}
	for _, a := range addresses {
		pid, err := listenerOf(a)
		if err != nil || isForwarder("/proc", pid) {
			return nil
		}
		s.pids = append(s.pids, pid)
	}
	return s
}

// forwarders are programs that hold a port for a broker that runs elsewhere, such as in a
// container.
var forwarders = []string{
	"docker-proxy", "dockerd", "com.docker.", "rootlesskit", "rootlessport", "conmon", "slirp4netns", "pasta", "passt", "gvproxy",
	"kubectl", "ssh", "socat", "haproxy",
}

// isForwarder reports whether a process name starts with the name of one of the forwarders.
func isForwarder(proc string, pid int) bool {
	name, err := os.ReadFile(filepath.Join(proc, strconv.Itoa(pid), "comm"))
	return err == nil && slices.ContainsFunc(forwarders, func(f string) bool { return strings.HasPrefix(string(name), f) })
}

// processorTime returns the user and system CPU time of the processes and their descendants, with a
// resolution of 10 ms.
func (s *server) processorTime() (sum time.Duration) {
	if s == nil {
		return 0
	}
	all := readProcesses("/proc")
	for _, pid := range below(all, s.pids...) {
		sum += all[pid].used
	}
	return sum
}

// spentSince returns the CPU seconds used since the reading before, or 0 if the server is unknown.
func (s *server) spentSince(before time.Duration) float64 {
	if s == nil {
		return 0
	}
	return (s.processorTime() - before).Seconds()
}

// memory returns the resident memory of the processes and their descendants, in bytes, or 0. Shared
// memory, such as the program's code, counts for each process.
func (s *server) memory() (sum int64) {
	if s == nil {
		return 0
	}
	all := readProcesses("/proc")
	for _, pid := range below(all, s.pids...) {
		sum += all[pid].resident
	}
	return sum
}

// written returns how many bytes the processes and their descendants have written to storage, or 0
// if this user may not see that (write_bytes in proc_pid_io(5)).
func (s *server) written() (sum int64) {
	if s == nil {
		return 0
	}
	for _, pid := range below(readProcesses("/proc"), s.pids...) {
		if text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid)); err == nil {
			sum += parseWritten(string(text))
		}
	}
	return sum
}

// parseWritten reads write_bytes from the text of /proc/PID/io, or returns 0.
func parseWritten(text string) int64 {
	_, rest, _ := strings.Cut(text, "\nwrite_bytes: ")
	number, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.ParseInt(number, 10, 64)
	return n
}

// listenerOf returns the id of the process that listens at an address of this machine.
func listenerOf(address string) (pid int, err error) {
	host, service, err := net.SplitHostPort(address)
	if err != nil {
		return 0, err
	}
	port, err := net.LookupPort("tcp", service)
	if err != nil {
		return 0, err
	}
	ips, err := net.LookupIP(host)
	if err != nil {
		return 0, err
	}
	if !slices.ContainsFunc(ips, isOurs) {
		return 0, fmt.Errorf("%s is not on this machine", host)
	}
	inodes := map[string]bool{}
	for _, file := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		f, err := os.Open(file)
		if err != nil {
			continue // the system lacks this IP version
		}
		for _, l := range listenersIn(bufio.NewScanner(f)) {
			if int(l.at.Port()) == port && (l.at.Addr().IsUnspecified() || slices.ContainsFunc(ips, func(ip net.IP) bool { return ip.Equal(l.at.Addr().AsSlice()) })) {
				inodes["socket:["+l.inode+"]"] = true
			}
		}
		f.Close()
	}
	links, err := filepath.Glob("/proc/[0-9]*/fd/*")
	if err != nil {
		return 0, err
	}
	for _, link := range links {
		if to, err := os.Readlink(link); err == nil && inodes[to] {
			return strconv.Atoi(strings.Split(link, "/")[2])
		}
	}
	return 0, fmt.Errorf("cannot find the process that listens at %s: %w", address, fs.ErrNotExist)
}

// isOurs reports whether an address belongs to this machine.
func isOurs(ip net.IP) bool {
	if ip.IsLoopback() {
		return true
	}
	addresses, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(addresses, func(a net.Addr) bool {
		n, is := a.(*net.IPNet)
		return is && n.IP.Equal(ip)
	})
}

type listener struct {
	at    netip.AddrPort
	inode string
}

// listenersIn parses the listening sockets from a table such as /proc/net/tcp. The second field is
// the address and port in hexadecimal, the fourth is the state, and the tenth is the inode.
func listenersIn(lines *bufio.Scanner) (found []listener) {
	const listening = "0A"
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) < 10 || f[3] != listening {
			continue
		}
		host, service, _ := strings.Cut(f[1], ":")
		raw, err := hex.DecodeString(host)
		port, err2 := strconv.ParseUint(service, 16, 16)
		if err != nil || err2 != nil || len(raw)%4 != 0 {
			continue
		}
		for i := 0; i < len(raw); i += 4 { // 32-bit words in CPU byte order, which is little-endian on all supported platforms
			slices.Reverse(raw[i : i+4])
		}
		if ip, ok := netip.AddrFromSlice(raw); ok {
			found = append(found, listener{netip.AddrPortFrom(ip.Unmap(), uint16(port)), f[9]})
		}
	}
	return found
}

type process struct {
	parent   int
	used     time.Duration // CPU time, including that of reaped children
	resident int64         // bytes
}

// readProcesses reads all processes from a directory such as /proc.
func readProcesses(proc string) map[int]process {
	all := map[int]process{}
	files, err := filepath.Glob(filepath.Join(proc, "[0-9]*", "stat"))
	if err != nil {
		return all
	}
	for _, name := range files {
		line, err := os.ReadFile(name)
		if err != nil {
			continue // the process has just exited
		}
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(name)))
		if p, ok := parseProcess(string(line)); ok && err == nil {
			all[pid] = p
		}
	}
	return all
}

// parseProcess reads a line of /proc/PID/stat (proc(5)). Times are in ticks of 10 ms, on all Linux
// platforms that Go supports.
func parseProcess(line string) (p process, ok bool) {
	const tick = 10 * time.Millisecond
	end := strings.LastIndexByte(line, ')') // the process name may contain any character
	if end < 0 {
		return p, false
	}
	f := strings.Fields(line[end+1:]) // f[0] is the third field: the state
	if len(f) < 22 {
		return p, false
	}
	var n [6]int64
	for i, field := range []int{1, 11, 12, 13, 14, 21} { // parent, user, system, children's user, children's system, resident pages
		v, err := strconv.ParseInt(f[field], 10, 64)
		if err != nil {
			return p, false
		}
		n[i] = v
	}
	return process{parent: int(n[0]), used: time.Duration(n[1]+n[2]+n[3]+n[4]) * tick, resident: n[5] * int64(os.Getpagesize())}, true
}

// below returns the given processes and their descendants from the list, without duplicates.
func below(all map[int]process, roots ...int) []int {
	found := slices.Compact(slices.Sorted(slices.Values(roots)))
	for i := 0; i < len(found); i++ {
		for pid, p := range all {
			if p.parent == found[i] && !slices.Contains(found, pid) {
				found = append(found, pid)
			}
		}
	}
	return found
}
