package compare

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/cockroachdb/datadriven"

	"go.etcd.io/raft/v3/rafttest"
)

// read-index is a directive of our own, too.
func readIndex(env *rafttest.InteractionEnv, id, context string) string {
	env.Output.Reset()
	n, _ := strconv.Atoi(id)
	env.Nodes[n-1].ReadIndex([]byte(context))
	if env.Output.Len() == 0 {
		return "ok"
	}
	return env.Output.String()
}

func answer(t *testing.T, env *rafttest.InteractionEnv, d *datadriven.TestData) string {
	switch d.Cmd {
	case "read-index":
		return readIndex(env, d.CmdArgs[0].Key, d.CmdArgs[1].Key)
	case "duplicate-msgs":
		to, _ := strconv.ParseUint(d.CmdArgs[0].Key, 10, 64)
		return duplicate(env, to)
	}
	return confText.ReplaceAllString(env.Handle(t, *d), "ConfState; should")
}

// Upstream's harness must say what stands in our own scenario files: OWN is the folder that has them.
func TestOwn(t *testing.T) {
	folder := os.Getenv("OWN")
	if folder == "" {
		t.Skip("OWN names no folder")
	}
	paths, _ := filepath.Glob(filepath.Join(folder, "*.txt"))
	if len(paths) == 0 {
		t.Fatalf("no scenarios in %s", folder)
	}
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) {
			env := newEnv()
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
				return answer(t, env, d)
			})
		})
	}
}
