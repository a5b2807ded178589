package packages

import "testing"

func TestSupportedPython(t *testing.T) {
	for versions, want := range map[string]string{
		"":             "3.11",
		"*":            "3.11",
		"^3.9":         "3.11",
		">=3.12,<4.0":  "3.12",
		">=3.8,<3.11":  "3.10",
		"<=3.10":       "3.10",
		"~3.9":         "3.9",
		"3.13.*":       "3.13",
		"==3.10":       "3.10",
		"~2.7 || ^3.6": "3.11",
	} {
		if got := supportedPython("3.11", versions); got != want {
			t.Errorf("supportedPython(3.11, %q) = %s, want %s", versions, got, want)
		}
	}
}
