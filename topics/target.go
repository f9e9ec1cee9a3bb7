package topics

// Target is the list of voters that a group should have. Version 0 means that there is none.
type Target struct {
	Version uint64
	Voters  []uint64 // raft ids in ascending order; never modified
}

func (t *Target) fields(x *coder) {
	x.u64(&t.Version)
	repeated(x, &t.Voters, maxNodes, func(id *uint64, x *coder) { x.u64(id) })
	for i, id := range t.Voters {
		if id%replacement == 0 || i > 0 && id <= t.Voters[i-1] {
			x.fail()
		}
	}
	if (t.Version == 0) != (len(t.Voters) == 0) {
		x.fail()
	}
}

// Assignment is a group's own copy of its target. A leader follows only this copy, so one whose
// catalogue is out of date cannot revert a move.
type Assignment struct {
	Target
	// Settled is set once the group has committed a Settled command for the target.
	Settled bool
}

// Assignment returns the group's target.
func (m *machine) Assignment() Assignment { return m.assigned }

// NewAssign returns the request that copies a target from the catalogue into a group's log. It is
// refused with Conflict unless the version is higher than that of the group's target.
func NewAssign(t Target) Request { return Request{Kind: KindAssign, Body: encode(&t)} }

// NewSettled returns the request that a leader submits when its group has exactly the voters of
// the target with this version. A replica stores its commit index together with the entries that
// it appends. So once this command is committed, a majority knows the new voters even after a
// power failure, and the previous voters are no longer needed.
func NewSettled(version uint64) Request {
	return Request{Kind: KindSettled, Body: encode(&settled{version})}
}

type settled struct{ Version uint64 }

func (s *settled) fields(x *coder) { x.u64(&s.Version) }

func (a *Assignment) assign(c *Command, r *Result) {
	var t Target
	switch {
	case !c.read(&t, r):
	case t.Version <= a.Version:
		r.Code = Conflict
	default:
		*a = Assignment{Target: t}
	}
	r.Offset = a.Version
}

func (a *Assignment) settle(c *Command, r *Result) {
	var s settled
	switch {
	case !c.read(&s, r):
	case s.Version == 0 || s.Version != a.Version:
		r.Code = Conflict
	default:
		a.Settled = true
	}
	r.Offset = a.Version
}

func (a *Assignment) key(*coder) {}

func (a *Assignment) value(x *coder) {
	a.Target.fields(x)
	if x.bool(&a.Settled); a.Version == 0 {
		x.fail()
	}
}
