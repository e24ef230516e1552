// Package planted goes wrong in the way that $PLANT names, for ../planted.py.
package planted

import (
	"os"
	"testing"
	"time"
)

// TestNoMetricsMissing has the name and the message of a failure that upstream_table.py lists.
func TestNoMetricsMissing(t *testing.T) {
	plant := os.Getenv("PLANT")
	t.Log("Changing working directory to: nowhere")
	t.Run("listed", func(t *testing.T) {
		t.Error("Should be empty, but was [go_threads]")
		if plant == "subtest hangs" {
			time.Sleep(time.Hour)
		}
	})
	switch plant {
	case "parent fails":
		t.Error("planted")
	case "parent panics":
		panic("planted")
	case "parent hangs":
		time.Sleep(time.Hour)
	case "inner parent fails":
		t.Run("inner", func(t *testing.T) {
			t.Run("skipped", func(t *testing.T) { t.SkipNow() })
			t.Fail()
		})
	}
}
