package host

import (
	"encoding/binary"
	"encoding/hex"
	"iter"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// Listening returns the process that listens on an address of this machine, such as 127.0.0.1:9092.
// It cannot find processes in other network namespaces, such as a container with a forwarded port.
// Without root it finds only processes of the same user.
func Listening(address string) (pid int, ok bool) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return 0, false
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return 0, false
	}
	ips, err := net.LookupIP(host)
	if err != nil {
		return 0, false
	}
	tables := map[bool]string{}
	for v6, name := range map[bool]string{false: "tcp", true: "tcp6"} {
		text, _ := os.ReadFile("/proc/net/" + name)
		tables[v6] = string(text)
	}
	for _, ip := range ips {
		if at, ok := netip.AddrFromSlice(ip); ok && isLocal(at.Unmap()) {
			if pid, ok := socketOwner(listener(tables[false], tables[true], netip.AddrPortFrom(at.Unmap(), uint16(number)))); ok {
				return pid, true
			}
		}
	}
	return 0, false
}

// isLocal reports whether an address belongs to this machine.
func isLocal(at netip.Addr) bool {
	if at.IsLoopback() {
		return true
	}
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Unmap() == at {
			return true
		}
	}
	return false
}

// ListeningOn returns the process that listens on a TCP port, at any address of this machine. It
// has the limits of Listening.
func ListeningOn(port int) (pid int, ok bool) {
	for _, name := range []string{"tcp", "tcp6"} {
		table, _ := os.ReadFile("/proc/net/" + name)
		for at, inode := range listeners(string(table)) {
			if int(at.Port()) != port {
				continue
			}
			if pid, ok := socketOwner(inode); ok {
				return pid, true
			}
		}
	}
	return 0, false
}

// listeners returns the address and the inode of each listening socket in a table of the kernel.
func listeners(table string) iter.Seq2[netip.AddrPort, string] {
	return func(yield func(netip.AddrPort, string) bool) {
		for l := range strings.Lines(table) {
			f := strings.Fields(l)
			const listen = "0A"
			if len(f) < 10 || f[3] != listen {
				continue
			}
			if at, err := parseAddress(f[1]); err == nil && !yield(at, f[9]) {
				return
			}
		}
	}
}

// listener returns the inode of the listening socket for an address. An exact match is preferred to
// a socket bound to all addresses.
func listener(tcp, tcp6 string, to netip.AddrPort) (inode string) {
	best := 0
	for _, table := range []string{tcp, tcp6} {
		for at, found := range listeners(table) {
			if at.Port() != to.Port() {
				continue
			}
			fits := 0
			switch bound := at.Addr(); {
			case bound.Unmap() == to.Addr():
				fits = 3
			case bound.IsUnspecified() && bound.Is4() == to.Addr().Is4():
				fits = 2
			case bound.IsUnspecified() && bound.Is6():
				// an IPv6 socket usually accepts IPv4, too; the table does not show exceptions
				fits = 1
			}
			if fits > best {
				best, inode = fits, found
			}
		}
	}
	return inode
}

// parseAddress parses 0100007F:2384. The address consists of words in the machine's byte order.
func parseAddress(s string) (netip.AddrPort, error) {
	words, port, _ := strings.Cut(s, ":")
	b, err := hex.DecodeString(words)
	if err != nil {
		return netip.AddrPort{}, err
	}
	n, err := strconv.ParseUint(port, 16, 16)
	if err != nil {
		return netip.AddrPort{}, err
	}
	for ; len(b)%4 == 0 && len(words) > 0; words = words[8:] {
		word := b[len(b)-len(words)/2:]
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	at, ok := netip.AddrFromSlice(b)
	if !ok {
		return netip.AddrPort{}, net.InvalidAddrError(s)
	}
	return netip.AddrPortFrom(at, uint16(n)), nil
}

// socketOwner returns the process that has a socket open.
func socketOwner(inode string) (pid int, ok bool) {
	if inode == "" {
		return 0, false
	}
	processes, _ := os.ReadDir("/proc")
	for _, p := range processes {
		pid, err := strconv.Atoi(p.Name())
		if err != nil {
			continue
		}
		dir := "/proc/" + p.Name() + "/fd/"
		files, _ := os.ReadDir(dir)
		for _, f := range files {
			if to, _ := os.Readlink(dir + f.Name()); to == "socket:["+inode+"]" {
				return pid, true
			}
		}
	}
	return 0, false
}
