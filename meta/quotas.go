package meta

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"strings"

	"github.com/millrace/millrace/wire"
)

// Quotas of users and clients, and the quota of addresses. The names are Kafka's.
const (
	ProducerByteRate       = "producer_byte_rate"       // bytes per second and broker
	ConsumerByteRate       = "consumer_byte_rate"       // bytes per second and broker
	RequestPercentage      = "request_percentage"       // percentage of the time of one thread
	ControllerMutationRate = "controller_mutation_rate" // created and deleted partitions per second
	ConnectionCreationRate = "connection_creation_rate" // connections per second, for addresses only
)

// QuotaNameKind says whether an entity has a name of a type.
type QuotaNameKind uint8

const (
	QuotaAbsent  QuotaNameKind = iota // the entity has no name of this type
	QuotaDefault                      // all names that have no quota of their own
	QuotaNamed
)

// QuotaName is one part of a QuotaEntity. Name is empty unless Kind is QuotaNamed.
type QuotaName struct {
	Kind QuotaNameKind
	Name string
}

// QuotaEntity names the clients to which quotas apply: a user, a client id, both, or an address.
type QuotaEntity struct {
	User, ClientID, IP QuotaName
}

func (n QuotaName) compare(m QuotaName) int {
	if n.Kind != m.Kind {
		return cmp.Compare(n.Kind, m.Kind)
	}
	return strings.Compare(n.Name, m.Name)
}

func (e *QuotaEntity) compare(f *QuotaEntity) int {
	return cmp.Or(e.User.compare(f.User), e.ClientID.compare(f.ClientID), e.IP.compare(f.IP))
}

// Types of the parts of an entity, with Kafka's names.
const (
	QuotaUser     = "user"
	QuotaClientID = "client-id"
	QuotaIP       = "ip"
)

// Part returns the part of the entity with that type, or nil if the type is unknown.
func (e *QuotaEntity) Part(kind string) *QuotaName {
	switch kind {
	case QuotaUser:
		return &e.User
	case QuotaClientID:
		return &e.ClientID
	case QuotaIP:
		return &e.IP
	}
	return nil
}

// EachPart calls f for the parts that the entity has.
func (e *QuotaEntity) EachPart(f func(kind string, n QuotaName)) {
	for _, kind := range []string{QuotaUser, QuotaClientID, QuotaIP} {
		if n := e.Part(kind); n.Kind != QuotaAbsent {
			f(kind, *n)
		}
	}
}

// String prints the entity, such as user="alice",client-id=<default>.
func (e *QuotaEntity) String() string {
	var parts []string
	e.EachPart(func(kind string, n QuotaName) {
		if n.Kind == QuotaDefault {
			parts = append(parts, kind+"=<default>")
		} else {
			parts = append(parts, fmt.Sprintf("%s=%q", kind, n.Name))
		}
	})
	return strings.Join(parts, ",")
}

// Quotas returns the quotas of an entity by their keys, or nil. The caller must not change the map.
func (im *Image) Quotas(e *QuotaEntity) map[string]float64 {
	m, _ := getKey(im.quotas, *e)
	return m
}

// EachQuota calls f for every entity with quotas, in a fixed order, until f returns false. f must
// not change the map.
func (im *Image) EachQuota(f func(e *QuotaEntity, values map[string]float64) bool) {
	im.quotas.each(func(e QuotaEntity, values map[string]float64) bool { return f(&e, values) })
}

// QuotasChangedAt returns the offset of the last record that has changed the quotas.
func (im *Image) QuotasChangedAt() int64 { return im.quotasChanged }

// QuotaChange changes quotas of an entity.
type QuotaChange struct {
	Entity QuotaEntity
	Ops    []QuotaOp
}

// QuotaOp sets one quota, or removes it.
type QuotaOp struct {
	Key    string
	Value  float64
	Remove bool
}

// QuotaResult is the result for one entity. Code None means success.
type QuotaResult struct {
	Entity  QuotaEntity
	Code    wire.Code
	Message string
}

// AlterQuotas decides on changed quotas, each entity on its own. An entity that occurs twice is
// refused both times. The messages are Kafka's.
func AlterQuotas(im *Image, changes []QuotaChange) ([]Record, []QuotaResult, error) {
	if im.Level() < accessLevel {
		return nil, nil, errOldNodes
	}
	var records []Record
	results := make([]QuotaResult, len(changes))
	times := make(map[QuotaEntity]int, len(changes))
	for i := range changes {
		times[changes[i].Entity.normalized()]++
	}
	addresses := im.AddressQuotas()
	room := maxAccessBytes - im.accessBytes
	for i := range changes {
		c := &changes[i]
		results[i].Entity = c.Entity
		var rs []Record
		size, reason := 0, ""
		if times[c.Entity.normalized()] > 1 {
			reason = "Ignoring duplicate entity " + c.Entity.String()
		} else {
			rs, size, reason = c.decide(im)
		}
		if reason != "" {
			results[i].Code, results[i].Message = wire.InvalidRequest, reason
			continue
		}
		if size > max(room, 0) { // a change that frees memory is always possible
			results[i].Code, results[i].Message = wire.PolicyViolation, noRoomForAccess
			continue
		}
		room -= size
		records = append(append(records, rs...), c.removeOtherTexts(im, addresses)...)
	}
	return records, results, nil
}

// normalized returns the entity with the usual text of its address.
func (e QuotaEntity) normalized() QuotaEntity {
	if address, ok := ParseAddress(e.IP.Name); ok {
		e.IP.Name = address.String()
	}
	return e
}

// removeOtherTexts returns the records that remove the changed quotas from entities with another
// text of the same address. So the last change of an address applies, whatever its text is.
func (c *QuotaChange) removeOtherTexts(im *Image, addresses map[netip.Addr][]QuotaEntity) (rs []Record) {
	address, _ := ParseAddress(c.Entity.IP.Name)
	for _, e := range addresses[address] {
		for _, op := range c.Ops {
			if _, had := im.Quotas(&e)[op.Key]; had && e != c.Entity {
				rs = append(rs, QuotaRecord{Entity: e, Key: op.Key, Remove: true})
			}
		}
	}
	return rs
}

// decide returns the records for one entity, or the reason why they are refused. size is the memory
// that they add to the image.
func (c *QuotaChange) decide(im *Image) (rs []Record, size int, reason string) {
	if reason := c.Entity.check(); reason != "" {
		return nil, 0, reason
	}
	was := im.Quotas(&c.Entity)
	seen := make(map[string]bool, len(c.Ops))
	for _, op := range c.Ops {
		if seen[op.Key] {
			return nil, 0, "Duplicate quota key " + op.Key + " not updating quota for this entity " + c.Entity.String()
		}
		seen[op.Key] = true
		value, had := was[op.Key]
		if op.Remove {
			if had {
				r := QuotaRecord{Entity: c.Entity, Key: op.Key, Remove: true}
				rs, size = append(rs, r), size+accessSize(r)
			}
			continue
		}
		if reason := checkQuota(c.Entity.IP.Kind != QuotaAbsent, op.Key, op.Value); reason != "" {
			return nil, 0, reason
		}
		r := QuotaRecord{Entity: c.Entity, Key: op.Key, Value: op.Value}
		if !had {
			size += accessSize(r)
		}
		if !had || value != op.Value {
			rs = append(rs, r)
		}
	}
	return rs, size, ""
}

// check returns Kafka's message about an invalid entity, or "".
func (e *QuotaEntity) check() (reason string) {
	e.EachPart(func(kind string, n QuotaName) {
		if n.Kind == QuotaNamed && n.Name == "" {
			reason = "Empty " + kind + " not supported"
		}
	})
	switch {
	case reason != "":
		return reason
	case *e == QuotaEntity{}:
		return "Invalid empty client quota entity"
	case e.IP.Kind == QuotaAbsent:
		return ""
	case e.User.Kind != QuotaAbsent || e.ClientID.Kind != QuotaAbsent:
		return "Invalid quota entity combination, IP entity should not be combined with User or ClientId"
	}
	if _, ok := ParseAddress(e.IP.Name); e.IP.Kind == QuotaNamed && !ok {
		return e.IP.Name + " is not a valid IP address."
	}
	return ""
}

// checkQuota returns Kafka's message about an invalid quota, or "".
func checkQuota(ofAddress bool, key string, value float64) string {
	limit, kind := 0.0, ""
	switch {
	case ofAddress && key == ConnectionCreationRate:
		limit, kind = math.MaxInt32, "an INT"
	case ofAddress:
		return "Invalid configuration key " + key
	case key == ProducerByteRate || key == ConsumerByteRate:
		limit, kind = math.MaxInt64, "a LONG"
	case key != RequestPercentage && key != ControllerMutationRate:
		return "Invalid configuration key " + key
	}
	switch {
	case math.IsNaN(value) || math.IsInf(value, 0):
		return "Quota " + key + " must be a finite value"
	case value <= 0:
		return "Quota " + key + " must be greater than 0"
	case kind != "" && value > limit:
		return "Proposed value for " + key + " is too large for " + kind + "."
	case kind != "" && value-math.Floor(value) > 1e-6:
		return key + " cannot be a fractional value."
	}
	return ""
}

// changeQuota applies a QuotaRecord.
func (e *edit) changeQuota(r QuotaRecord, offset int64) error {
	e.quotasChanged = offset
	was, _ := getKey(e.quotas, r.Entity)
	value, had := was[r.Key]
	if r.Remove && !had {
		return fmt.Errorf("%s has no quota %s", &r.Entity, r.Key)
	}
	if had {
		e.accessBytes += accessSize(QuotaRecord{Entity: r.Entity, Key: r.Key, Value: value, Remove: true})
	}
	is := make(map[string]float64, len(was)+1)
	maps.Copy(is, was)
	if r.Remove {
		delete(is, r.Key)
	} else {
		is[r.Key] = r.Value
		e.accessBytes += accessSize(r)
	}
	if len(is) == 0 {
		deleteKey(e.chunks, &e.quotas, r.Entity)
	} else {
		putKey(e.chunks, &e.quotas, r.Entity, is)
	}
	return nil
}
