package broker

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"time"

	"github.com/millrace/millrace/meta"
)

// apply updates the partitions from one cluster image to the next. It runs on the quorum's
// goroutine. The settings of the broker come first, because topics take their defaults from them.
func (h *brokerHalf) apply(old, new *meta.Image) {
	changed := h.setDynamic(old, new)
	if changed {
		h.copySettings()
		h.listeners.Reconfigure()
		h.clientListeners.Changed()
	}
	if changed && h.cordons.Apply(new) {
		h.registration.ReportCordons(new, func() {})
	}
	h.metrics.telemetry.Apply(new)
	h.table.Apply(old, new)
	if changed {
		h.table.Reconfigure(new)
	}
}

// setDynamic puts the broker settings of an image into the configuration. It reports whether any
// has changed.
func (n *common) setDynamic(old, new *meta.Image) bool {
	mine, all := new.BrokerConfig(n.id)
	if was, wasAll := old.BrokerConfig(n.id); maps.Equal(was, mine) && maps.Equal(wasAll, all) {
		return false
	}
	n.config.SetDynamic(mine, all)
	return true
}

// copySettings copies settings to the parts of the node that keep them.
func (h *brokerHalf) copySettings() {
	h.limits.connections.Store(h.config.Int64("max.connections"))
	h.limits.unverified.Store(!h.config.Bool("transaction.partition.verification.enable"))
	most, others, names := h.config.ConnectionsPerIP()
	limit := &perAddress{most, others}
	h.limits.perAddress.Store(limit)
	if len(names) > 0 {
		// No request waits for this pool, and a name server may take seconds.
		h.workers.Rest.Go(func() {
			if h.limits.perAddress.Load() == limit { // otherwise the settings have changed since
				h.limits.perAddress.CompareAndSwap(limit, limit.with(names, h.log))
			}
		})
	}
	for _, d := range h.disks.All {
		d.SetProducerExpiry(h.config.Int64("producer.id.expiration.ms"))
	}
}

// perAddress has max.connections.per.ip and its overrides. It is immutable.
type perAddress struct {
	most   int
	others map[netip.Addr]int
}

// with returns a copy with the addresses of the named hosts. It resolves the names, which may take
// up to 5 seconds.
func (p *perAddress) with(names map[string]int, log *slog.Logger) *perAddress {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	all := maps.Clone(p.others)
	for name, most := range names {
		found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
		if err != nil {
			log.Warn("max.connections.per.ip.overrides: no address was found for a host, so max.connections.per.ip applies to it", "host", name, "err", err)
		}
		for _, ip := range found {
			if _, set := p.others[ip.Unmap()]; !set {
				all[ip.Unmap()] = most
			}
		}
	}
	return &perAddress{p.most, all}
}

// connectionsFrom returns the limit of connections from a client address. Any goroutine may call
// it.
func (l *limits) connectionsFrom(ip netip.Addr) int {
	limit := l.perAddress.Load()
	if most, ok := limit.others[ip]; ok {
		return most
	}
	if most, ok := limit.others[ip.WithZone("")]; ok {
		return most
	}
	return limit.most
}
