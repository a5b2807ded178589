package access

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
)

// TestRefusalCodes checks that the errors on which callers act cross a connection as codes.
func TestRefusalCodes(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ sent, want error }{
		{nil, nil},
		{fmt.Errorf("wrapped: %w", ErrBusy), ErrBusy},
		{ErrNotStarted, ErrNotStarted},
		{errors.New(ErrBusy.Error()), Refusal(ErrBusy.Error())},
	} {
		client, server := net.Pipe()
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := Read(server); err == nil {
				Answer(server, tt.sent)
			}
		})
		got := Ask(t.Context(), client, Request{Op: Meet})
		wg.Wait()
		client.Close()
		server.Close()
		if !errors.Is(got, tt.want) {
			t.Errorf("answer %v: Ask returned %v, want %v", tt.sent, got, tt.want)
		}
	}
}
