package plugin_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/plugin"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

func TestHostileListing(t *testing.T) {
	const now = `"now": "2030-01-01T00:00:00Z", `
	for listing, want := range map[string]string{
		`"resources": []`:                     plugin.Prefix + "test",
		now + `"resources": [{"id": "../x"}]`: `"../x"`,
		now + `"resources": [{"id": "i-1", "public": "-oProxyCommand=x"}]`: "ParseAddr",
		now + `"resources": [{"id": "i-1", "owner": "a\u001bb"}]`:          "a?b",
	} {
		path := script(t, `echo '{"version": 1, "can": ["hosts"]}'; read -r q; echo '{"id": 1}'; read -r q; printf '%s\n' '{"id": 2, "result": {`+listing+`}}'; exec cat`)
		login, err := plugin.Backend{Scheme: "test", Path: path}.Open(t.Context(), target)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(login.(iaas.Cloud).List(t.Context(), iaas.Filter{})); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", listing, got, want)
		}
		login.Close()
	}
}
