package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// save writes the store's whole history to a file, which appears only when it is complete.
func save(ctx context.Context, endpoints, path string) error {
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(endpoints, ","), Context: ctx})
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // it has only read
	file, err := os.Create(path + ".tmp")
	if err != nil {
		return err
	}
	buffer := bufio.NewWriter(file)
	if err := errors.Join(copyHistory(ctx, client, json.NewEncoder(buffer)), buffer.Flush(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return os.Rename(file.Name(), path)
}

// copyHistory encodes one line for each change up to the current revision.
func copyHistory(ctx context.Context, client *clientv3.Client, lines *json.Encoder) error {
	now, err := client.Get(ctx, "/")
	if err != nil {
		return err
	}
	changes, bytes := 0, 0
	for response := range client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(1)) {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			if err := lines.Encode(struct{ Events []*clientv3.Event }{[]*clientv3.Event{event}}); err != nil {
				return err
			}
			if changes, bytes = changes+1, bytes+len(event.Kv.Value); event.Kv.ModRevision >= now.Header.Revision {
				fmt.Printf("recorded %d changes with %.0f MB of values\n", changes, float64(bytes)/1e6)
				return nil
			}
		}
	}
	return fmt.Errorf("the watch has ended early: %w", context.Cause(ctx))
}
