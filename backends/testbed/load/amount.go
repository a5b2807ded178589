package load

import "os"

// Amount returns long if ZORILLA_LONG is set, and usual otherwise. Simulations use it for their size or
// their number of seeds.
func Amount[T any](usual, long T) T {
	if os.Getenv("ZORILLA_LONG") != "" {
		return long
	}
	return usual
}
