package wire

// Charge is the memory of one Events value. It is returned when every Hold has had its Release.
type Charge interface {
	Hold()
	Release()
}

// Hold records one more user of the events' memory.
func (e *Events) Hold() {
	if e.Charge != nil {
		e.Charge.Hold()
	}
}

// Release undoes one Hold.
func (e *Events) Release() {
	if e.Charge != nil {
		e.Charge.Release()
	}
}
