package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"

	"google.golang.org/grpc"
)

// jsonRows returns puts and ranges through the JSON gateway.
func jsonRows() []row {
	const about = " as JSON over HTTP/1.1, 100 clients with a connection each"
	return []row{
		{name: "put-json-100", about: "puts of 256 bytes" + about, clients: 100, connections: 100, load: closedLoop(putJSON), threeOnly: true},
		{
			name: "range-json-100", about: "linearizable reads of single keys" + about, clients: 100, connections: 100,
			prepare: fill, load: closedLoop(rangeJSON), threeOnly: true,
		},
	}
}

func putJSON(conn *grpc.ClientConn, random *rand.Rand) call {
	v := base64.StdEncoding.EncodeToString(value(random, valueBytes))
	return postJSON(conn, random, "/v3/kv/put", `{"key":%q,"value":"`+v+`"}`, `"revision"`)
}

func rangeJSON(conn *grpc.ClientConn, random *rand.Rand) call {
	return postJSON(conn, random, "/v3/kv/range", `{"key":%q}`, `"kvs"`)
}

// postJSON posts format with a random key to the endpoint of conn. The response must contain want.
func postJSON(conn *grpc.ClientConn, random *rand.Rand, path, format, want string) call {
	url, client := "http://"+strings.TrimPrefix(conn.Target(), "passthrough:///")+path, &http.Client{Transport: &http.Transport{}}
	return func(ctx context.Context) error {
		body := fmt.Sprintf(format, base64.StdEncoding.EncodeToString(keyAt(random.IntN(keys))))
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
		if err != nil {
			return err
		}
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		data, err := io.ReadAll(response.Body)
		if err == nil && !bytes.Contains(data, []byte(want)) {
			err = fmt.Errorf("%s: %s: %s", path, response.Status, data)
		}
		return err
	}
}
