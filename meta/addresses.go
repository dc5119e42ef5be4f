package meta

import (
	"net/netip"
	"strings"
)

// ParseAddress returns the address of a client in an ACL or a quota. One address has many texts:
// 127.0.0.1 is also ::ffff:127.0.0.1, and ::1 is also 0:0:0:0:0:0:0:1 and [::1].
func ParseAddress(text string) (netip.Addr, bool) {
	if len(text) > 2 && text[0] == '[' && text[len(text)-1] == ']' && strings.Contains(text, ":") {
		text = text[1 : len(text)-1]
	}
	address, err := netip.ParseAddr(text)
	return address.Unmap(), err == nil
}

// SameHost reports whether two texts are equal, or name the same address or the same network.
func SameHost(a, b string) bool {
	if a == b {
		return true
	}
	if strings.Contains(a, "/") {
		x, ok := ParseNetwork(a)
		y, _ := ParseNetwork(b)
		return ok && x == y
	}
	x, ok := ParseAddress(a)
	y, _ := ParseAddress(b)
	return ok && x == y
}

// AddressQuotas returns the entities of all single addresses that have a quota. The image stores
// the text that the client has sent, so an address may have several entities.
func (im *Image) AddressQuotas() map[netip.Addr][]QuotaEntity {
	all := map[netip.Addr][]QuotaEntity{}
	im.EachQuota(func(e *QuotaEntity, _ map[string]float64) bool {
		if address, ok := ParseAddress(e.IP.Name); ok {
			all[address] = append(all[address], *e)
		}
		return e.IP.Kind != QuotaAbsent // the entities of addresses come first
	})
	return all
}
