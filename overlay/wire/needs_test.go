package wire_test

import "github.com/zorilla-grid/zorilla/overlay/wire"

// needs is the part of the sample program with the most deeply nested values of any message.
var needs = wire.Needs{
	Java: 17,
	Programs: []wire.Binary{{
		Name:     "build/sim",
		Machine:  "amd64",
		Level:    3,
		Loader:   "/lib/ld.so",
		Imports:  []wire.Import{{Name: "libm.so.6", Versions: []string{"GLIBC_2.29"}}},
		RPath:    []string{"$ORIGIN"},
		RunPath:  []string{"/lib"},
		Own:      true,
		Optional: true,
	}},
	Libraries: []wire.Binary{{Name: "libx.so"}},
	Features:  []string{"avx2"},
	Lenient:   true,
}
