package daemon

import (
	"fmt"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/pilot/hub"
)

// A hubList holds the addresses of the hubs to which a node can connect. Initially these are the addresses
// in the node's startup configuration. After a reload, the addresses that hubs have published in a file
// come first.
type hubList struct {
	initial []string
	file    string // path of the file in which hubs publish their addresses; empty if there is none

	mu      sync.Mutex
	current []string // nil until the list is reloaded or reordered
}

// list returns the addresses in the order in which they should be tried.
func (h *hubList) list() []string {
	if current := h.load(); current != nil {
		return current
	}
	if len(h.initial) > 0 || h.file == "" {
		return h.initial
	}
	_ = h.reload() // ignore the error: the caller reloads again if it reaches no hub
	return h.load()
}

func (h *hubList) load() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.current
}

// prefer moves an address to the front.
func (h *hubList) prefer(address string) {
	list := h.list()
	h.mu.Lock()
	defer h.mu.Unlock()
	if i := slices.Index(list, address); i > 0 {
		h.current = append([]string{address}, slices.Delete(slices.Clone(list), i, i+1)...)
	}
}

// reload reads the file in which hubs publish their addresses again.
func (h *hubList) reload() error {
	if h.file == "" {
		return nil
	}

	addresses, err := hub.ReadAddresses(h.file)
	if err != nil {
		return fmt.Errorf("read hub addresses: %w", err)
	}
	for _, address := range h.initial {
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.current = addresses
	return nil
}
