// Package watchv1 is the protocol between watch-hubs and proxies.
package watchv1

// Kept marks the message for the codec: a hub retains registration keys beyond the request.
func (*HubRequest) Kept() {}
