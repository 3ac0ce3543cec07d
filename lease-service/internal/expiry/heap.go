package expiry

import "time"

// The heap has four children per node: half as deep as a binary one, and the children share a cache line.
const children = 4

// in returns the lease at a heap index.
func (c *Clocks) in(at int) *slot { return c.slot(*c.heap.at(at)) }

func (c *Clocks) less(a, b int) bool { return c.in(a).key < c.in(b).key }

func (c *Clocks) swap(a, b int) {
	x, y := c.heap.at(a), c.heap.at(b)
	*x, *y = *y, *x
	c.slot(*x).pos, c.slot(*y).pos = int32(a), int32(b)
}

func (c *Clocks) push(i int32) {
	c.heap.push(i)
	at := c.heap.len - 1
	c.slot(i).pos = int32(at)
	c.up(at)
}

// cut removes the element at a heap index.
func (c *Clocks) cut(pos int32) {
	at, last := int(pos), c.heap.len-1
	if at != last {
		c.swap(at, last)
	}
	c.in(last).pos = -1
	c.heap.pop()
	if at < last {
		c.down(at)
		c.up(at)
	}
}

func (c *Clocks) up(at int) {
	for at > 0 {
		parent := (at - 1) / children
		if !c.less(at, parent) {
			return
		}
		c.swap(at, parent)
		at = parent
	}
}

func (c *Clocks) down(at int) {
	for {
		first := at*children + 1
		least := at
		for child := first; child < first+children && child < c.heap.len; child++ {
			if c.less(child, least) {
				least = child
			}
		}
		if least == at {
			return
		}
		c.swap(at, least)
		at = least
	}
}

// first returns up to about limit elements whose key is at most now, roughly in key order.
func (c *Clocks) first(now time.Duration, limit int) []int32 {
	if c.heap.len == 0 || c.in(0).key > now {
		return nil
	}
	at, found := []int{0}, []int32{*c.heap.at(0)}
	for next := 0; next < len(at) && len(found) < limit; next++ {
		for child := at[next]*children + 1; child <= at[next]*children+children && child < c.heap.len; child++ {
			if i := *c.heap.at(child); c.slot(i).key <= now {
				at, found = append(at, child), append(found, i)
			}
		}
	}
	return found
}

// before counts the elements in the subtree at index at whose key is at most now, up to most.
func (c *Clocks) before(now time.Duration, at, most int) int {
	if most <= 0 || at >= c.heap.len || c.in(at).key > now {
		return 0
	}
	n := 1
	for child := at*children + 1; child <= at*children+children; child++ {
		n += c.before(now, child, most-n)
	}
	return n
}
