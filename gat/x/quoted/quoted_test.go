package quoted

import "testing"

func TestPath(t *testing.T) {
	tests := []struct {
		text      string
		separator rune
		want      string
	}{
		{`data\a.fq`, '/', `"data\\a.fq"`},
		{`data\a.fq`, '\\', `"data\a.fq"`},
		{`\\server\share`, '\\', `"\\server\share"`},
		{"data\\\x1b", '\\', `"data\\x1b"`},
	}
	for _, tt := range tests {
		if got := path(tt.text, tt.separator); got != tt.want {
			t.Errorf("path(%q, %q) = %s, want %s", tt.text, tt.separator, got, tt.want)
		}
	}
}
