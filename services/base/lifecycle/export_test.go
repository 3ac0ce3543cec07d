package lifecycle

// State returns the state of the named part. ok is false if there is no such part.
func (g *Group) State(name string) (state State, ok bool) {
	for _, r := range g.runners {
		if r.Name == name {
			return State(r.state.Load()), true
		}
	}
	return New, false
}
