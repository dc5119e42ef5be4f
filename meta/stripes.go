package meta

import "slices"

// stripes places replicas like Kafka's StripedReplicaPlacer. It takes the racks in turn, and in
// each rack the brokers in turn:
//
//	rack A: 0 1    partition 0: 0 3 4    partition 3: 1 2 5
//	rack B: 2 3    partition 1: 2 5 0    partition 4: 3 4 1
//	rack C: 4 5    partition 2: 4 1 2    partition 5: 5 0 3
//
// Each partition begins one rack after the previous partition. The leader is the next broker of
// that rack. Each following rack begins one broker further than the rack before it.
//
// So the replicas of a partition lie in as many racks as possible. Leaders and followers are spread
// evenly, and partitions with different leaders have different followers. Kafka advances all racks
// with every partition. With two racks of two brokers, two of the four brokers would then lead
// nothing.
//
// The first rack and the first broker of each rack are random. After every active broker has led
// once, all orders are shuffled, because the same sets of brokers would repeat otherwise. Fenced
// brokers come last in their rack and never lead.
type stripes struct {
	racks []*rack
	start int // index of the rack of the first leader
	round int // number of partitions placed so far
	// active and usable count brokers. Usable brokers may be fenced, also because they have stopped,
	// but are neither stopping nor cordoned.
	active, usable int
	cordoned       bool // a broker is left out because it is cordoned
	random         splitmix
}

type rack struct {
	name           string
	active, fenced rotation
}

// rotation takes the brokers of a rack in turn, each at most once for a partition.
type rotation struct {
	ids   []int32
	start int
	round int // number of the partition that taken belongs to
	taken int
}

func newStripes(im *Image) *stripes {
	s := new(stripes)
	im.EachBroker(func(b *Broker) bool {
		if b.ShutdownOffset > 0 && !b.Fenced {
			return true // it is stopping
		}
		if im.Cordoned(b.ID) {
			s.cordoned = true
			return true
		}
		at, found := slices.BinarySearchFunc(s.racks, b.Rack, func(r *rack, name string) int { return compare(r.name, name) })
		if !found {
			s.racks = slices.Insert(s.racks, at, &rack{name: b.Rack})
		}
		s.usable++
		if b.Fenced {
			s.racks[at].fenced.ids = append(s.racks[at].fenced.ids, b.ID)
		} else {
			s.racks[at].active.ids = append(s.racks[at].active.ids, b.ID)
			s.active++
		}
		return true
	})
	return s
}

// begin chooses the random starting positions.
func (s *stripes) begin(seed uint64) {
	s.random = splitmix(seed)
	for _, r := range s.racks {
		r.active.start, r.fenced.start = s.random.below(len(r.active.ids)), s.random.below(len(r.fenced.ids))
	}
	s.start = s.random.below(len(s.racks))
}

// place returns the replicas of the next partition. factor must be between 1 and the number of
// usable brokers, and at least one broker must be active.
func (s *stripes) place(factor int) []int32 {
	if s.round > 0 && s.round%s.active == 0 {
		s.shuffle()
	}
	replicas := make([]int32, 0, factor)
	// led is the distance of the leader's rack from the first rack. The loop over followers skips
	// it once.
	led := 0
	for {
		id, ok := s.rack(led).active.next(s.round, s.turn(led))
		if ok {
			replicas = append(replicas, id)
			break
		}
		led++
	}
	for at, passed := 0, false; len(replicas) < factor; at = (at + 1) % len(s.racks) {
		if at == led && !passed {
			passed = true
			continue
		}
		r := s.rack(at)
		id, ok := r.active.next(s.round, s.turn(at))
		if !ok {
			id, ok = r.fenced.next(s.round, s.turn(at))
		}
		if ok {
			replicas = append(replicas, id)
		}
	}
	s.round++
	return replicas
}

// rack returns the rack that follows the first rack of this partition at the given distance.
func (s *stripes) rack(behind int) *rack { return s.racks[(s.start+s.round+behind)%len(s.racks)] }

// turn returns the number of brokers by which the rotation of that rack has advanced since the
// start.
func (s *stripes) turn(behind int) int { return s.round/len(s.racks) + behind }

func (w *rotation) next(round, turn int) (id int32, ok bool) {
	if w.round != round {
		w.round, w.taken = round, 0
	}
	if w.taken == len(w.ids) {
		return 0, false
	}
	id = w.ids[(w.start+turn+w.taken)%len(w.ids)]
	w.taken++
	return id, true
}

func (s *stripes) shuffle() {
	s.random.shuffle(len(s.racks), func(i, j int) { s.racks[i], s.racks[j] = s.racks[j], s.racks[i] })
	for _, r := range s.racks {
		for _, ids := range [][]int32{r.active.ids, r.fenced.ids} {
			s.random.shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
		}
	}
}

// splitmix is the generator SplitMix64 by Steele, Lea and Flood. It makes all random numbers of a
// placement from one seed.
type splitmix uint64

func (r *splitmix) next() uint64 {
	*r += 0x9e3779b97f4a7c15
	z := uint64(*r)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// below returns a number from 0 to n-1, or 0 if n is 0.
func (r *splitmix) below(n int) int {
	if n == 0 {
		return 0
	}
	return int(r.next() % uint64(n))
}

func (r *splitmix) shuffle(n int, swap func(i, j int)) {
	for i := n - 1; i > 0; i-- {
		swap(i, r.below(i+1))
	}
}
