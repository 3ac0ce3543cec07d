package egress

// Bytes returns the total size of the queued deliveries.
func (q *Queue) Bytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}
