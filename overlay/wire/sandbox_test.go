package wire

import "testing"

func TestSandboxValidate(t *testing.T) {
	for s, valid := range map[Sandbox]bool{
		{}:                                      true,
		{Level: SandboxFull}:                    true,
		{Level: SandboxLandlock, Gaps: allGaps}: true,
		{Level: "\x1b[2J"}:                      false,
		{Gaps: GapNetwork}:                      false,
		{Level: SandboxFull, Gaps: allGaps + 1}: false,
	} {
		if err := s.validate(); (err == nil) != valid {
			t.Errorf("%+v: got error %v, want valid = %v", s, err, valid)
		}
	}
}
