package expiry

// pageLen is how many elements a page has. With 1024, a page of slots fills whole pages of the Go heap.
const pageLen = 1024

// pages is a slice in pages. A slice that grows copies all that it has, which for a million leases keeps everyone waiting for half a
// second; here no element ever moves. It never gives memory back.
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

// cap is how many elements there is room for.
func (p *pages[T]) cap() int { return len(p.all) * pageLen }
