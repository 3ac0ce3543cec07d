package network

// RequiresClientCerts reports whether the client URLs that have TLS require a certificate. It is false on a nil
// Network.
func (n *Network) RequiresClientCerts() bool { return n != nil && n.client.verifiesCallers() }
