package collector

// Filling does nothing. It was a hint that a bulk load of the given size follows until done is called.
//
// Deprecated: Remove the call.
func Filling(_ int64) (done func()) { return func() {} }
