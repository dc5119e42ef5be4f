package backup

import (
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire/record"
)

// Summary describes a backup. Its JSON fields are the output of the commands.
type Summary struct {
	Schema    string `json:"schema"`
	Dir       string `json:"dir"`
	ClusterID string `json:"cluster_id"`
	// Moment is the time before which all acknowledged records, offsets and changes are in the backup,
	// unless Complete is false.
	Moment      time.Time `json:"moment"`
	Complete    bool      `json:"complete"`
	Nodes       []int32   `json:"nodes"`
	Voters      []int32   `json:"voters"`
	Controllers []int32   `json:"controllers"` // the nodes with only the controller role
	Topics      int       `json:"topics"`
	Partitions  int       `json:"partitions"`
	Bytes       int64     `json:"bytes"`
	Copied      int64     `json:"copied_bytes"` // bytes written by this call
	Users       int       `json:"users"`
	ACLs        int       `json:"acls"`
	Quotas      int       `json:"quotas"`
	Secure      bool      `json:"secure"`    // the nodes ran with --secure
	Authority   bool      `json:"authority"` // the key of their certificate authority is in the backup
	Lacks       []string  `json:"lacks"`
	Damaged     []string  `json:"damaged"` // the damaged files; Save finds only states
	// Lost has the partitions whose copies keep records that the cluster has lost.
	Lost    []string       `json:"lost"`
	Deleted []DeletedTopic `json:"deleted_topics"`

	Kind         string   `json:"kind"` // Full or Referring
	TieredTopics []string `json:"tiered_topics"`
	// Referred is the size of the segments to which the backup refers. Bytes does not include it.
	Referred int64  `json:"referred_bytes"`
	Bucket   string `json:"bucket"` // URL of the bucket with these segments; "" if it is not known

	History *History `json:"history,omitempty"` // nil without earlier states, and in a restore
	// Dropped has the records that this call of Save has dropped, unless an earlier state keeps them.
	Dropped []Dropped `json:"dropped,omitempty"`
	Flaws   []Flaw    `json:"flawed_states,omitempty"` // only Verify looks for them
	// Warnings has the problems that do not make the backup incomplete.
	Warnings []string `json:"warnings,omitempty"`
	// Refused is the error of an earlier state that may be intact, but could not be read.
	Refused error `json:"-"`
}

// The kinds of backups.
const (
	Full      = "full"      // the backup has all its records
	Referring = "referring" // the backup needs the segments in the bucket of its cluster
)

func (m *manifest) kind() string {
	if m.Mark != "" {
		return Referring
	}
	return Full
}

type accessCounts struct{ users, acls, quotas int }

func countAccess(im *meta.Image) (n accessCounts) {
	im.EachScramUser(func(string, []meta.ScramCredential) bool { n.users++; return true })
	im.EachACL(func(*meta.ACL) bool { n.acls++; return true })
	im.EachQuota(func(*meta.QuotaEntity, map[string]float64) bool { n.quotas++; return true })
	return n
}

const lacksAuthority = "the key of the certificate authority; add it with --authority or keep the directory of --secrets, or clients need a new CA certificate"

func (f *folder) summarize(m *manifest, schema string) *Summary {
	im := m.image
	s := &Summary{Schema: schema, Dir: f.path, ClusterID: m.ClusterID, Moment: m.Moment, Complete: len(m.Gaps) == 0,
		Topics: im.TopicCount(), Partitions: im.PartitionCount(), Secure: m.Certificate != nil, Lacks: []string{}, Damaged: []string{},
		Lost: []string{}, Deleted: m.deletedTopics(), Kind: m.kind(), TieredTopics: tieredTopics(im)}
	s.Nodes, s.Voters = nodesOf(im)
	s.Controllers = controllersOf(im)
	for _, p := range m.Partitions {
		s.Bytes, s.Referred = s.Bytes+p.bytes(), s.Referred+p.referredBytes()
		if p.Lost != "" || len(p.Kept) > 0 {
			s.Lost = append(s.Lost, p.String())
		}
		for _, filled := range p.lostOffsets() {
			s.Lacks = append(s.Lacks, fmt.Sprintf("the records of %s at the %s: the cluster had lost them before they were saved", p, filled))
		}
	}
	access := countAccess(im)
	s.Users = access.users
	s.ACLs = access.acls
	s.Quotas = access.quotas
	_, err := f.readAuthority(m)
	if s.Authority = err == nil; s.Secure && !s.Authority {
		s.Lacks = append(s.Lacks, lacksAuthority)
	}
	if m.Redacted {
		s.Lacks = append(s.Lacks,
			"the SCRAM users, the delegation tokens and the passwords in broker settings: only super users get them, and the cluster has no authorizer")
	}
	if len(m.Undecided) > 0 {
		s.Lacks = append(s.Lacks,
			fmt.Sprintf("the outcome of the last transaction of %s, which may be committed in only some partitions", strings.Join(m.Undecided, ", ")))
	}
	s.Lacks = append(s.Lacks, m.Gaps...)
	return s
}

// lostOffsets returns the offsets at which a copy has fillers, in its files or in its segments.
func (p *partition) lostOffsets() []fetch.Range {
	lost := p.Filled
	for i, end := p.list.Find(p.Start), p.list.Find(p.TieredTo); i < end; i++ {
		// Only the size shows a filler that release 0.6.0 has uploaded.
		if s := p.list.At(i); remote.RecordsLoss(s) || s.Bytes == record.HeaderSize {
			lost = fetch.AddRange(lost, fetch.Range{From: max(s.Base, p.Start), To: s.End})
		}
	}
	return lost
}

func (p *partition) bytes() (n int64) {
	for _, f := range p.Files {
		n += f.Bytes
	}
	return n
}
