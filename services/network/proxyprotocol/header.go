package proxyprotocol

import (
	"bufio"
	"net"
	"net/netip"
	"strings"

	"github.com/pires/go-proxyproto"
)

// readClient consumes a header and returns the client that it names. That is nil for a balancer's own connection,
// such as a health check.
func readClient(reader *bufio.Reader) (*net.TCPAddr, error) {
	if start, _ := reader.Peek(len(proxyproto.SIGV1)); string(start) == string(proxyproto.SIGV1) {
		line, err := reader.ReadSlice('\n')
		if err != nil {
			return nil, err
		}
		reader = bufio.NewReaderSize(strings.NewReader(inOneFamily(string(line))), bufferBytes)
	}
	header, err := proxyproto.Read(reader)
	if err != nil {
		return nil, err
	}
	if client, ok := header.SourceAddr.(*net.TCPAddr); ok && header.Command.IsProxy() {
		return client, nil
	}
	return nil, nil
}

// inOneFamily returns a header of version 1 whose destination, which is never used, has the family of its source.
// nginx names the family of the client alone, although it may have listened on an address of the other.
func inOneFamily(line string) string {
	const source, destination, fieldCount = 2, 3, 6
	fields := strings.Split(line, " ")
	if len(fields) != fieldCount || fields[1] != "TCP4" && fields[1] != "TCP6" {
		return line
	}
	from, fromErr := netip.ParseAddr(fields[source])
	to, toErr := netip.ParseAddr(fields[destination])
	switch {
	case fromErr != nil, toErr != nil, from.Is4() == to.Is4():
		return line
	case from.Is4():
		fields[1], fields[destination] = "TCP4", "0.0.0.0"
	default:
		fields[1], fields[destination] = "TCP6", "::"
	}
	return strings.Join(fields, " ")
}
