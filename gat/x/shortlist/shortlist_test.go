package shortlist_test

import (
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
)

func Example() {
	names := []string{"a", "b", "c"}
	fmt.Println(shortlist.Of(names, 3))
	fmt.Println(shortlist.Of(names, 2))
	fmt.Println(shortlist.JoinClauses(names, 10))
	// Output:
	// a, b, c
	// a, b and 1 more
	// a; b; c; and 7 more
}
