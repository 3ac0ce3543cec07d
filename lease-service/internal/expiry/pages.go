package expiry

// pageLen is the number of elements per page. With 1024, a page of slots fills whole Go heap pages.
const pageLen = 1024

// pages is a paged slice whose elements never move. Growing a plain slice copies it, which blocks
// for half a second with a million leases. Memory is never released.
type pages[T any] struct {
	all []*[pageLen]T
	len int
}

func (p *pages[T]) at(i int) *T { return &p.all[i/pageLen][i%pageLen] }

func (p *pages[T]) push(v T) {
	if p.len == len(p.all)*pageLen {
		p.all = append(p.all, new([pageLen]T))
	}
	p.len++
	*p.at(p.len - 1) = v
}

func (p *pages[T]) pop() T {
	p.len--
	return *p.at(p.len)
}

// cap returns the capacity in elements.
func (p *pages[T]) cap() int { return len(p.all) * pageLen }
