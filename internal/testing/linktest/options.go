package linktest

import (
	"path/filepath"
	"strings"

	"github.com/millrace/millrace/internal/testing/testfile"
)

func options(s *scenario) {
	s.target.run(2, "link create @", "--from is missing")
	s.target.run(1, "link create @ --from "+s.target.bootstrap(), "cannot follow itself")
	s.target.run(0, "link create @ --topic @ --dry-run --from "+s.source.bootstrap(), "nothing was created")
	s.target.run(1, "link status @", "does not exist")
	s.link(1, "")
	s.target.run(0, "topic describe @", "copied by link options (following)")
	if _, stderr, _ := s.target.tool.Run("record\n", "produce", s.name); !strings.Contains(stderr, "read-only copy") {
		s.Errorf("produce has printed %q", stderr)
	}
	s.target.run(0, "link alter @ --topic second --exclude tmp* --rate 50MB/s", "topics: options, second except tmp*")
	s.target.run(2, "link alter @ --remove-topic second,@", "would be empty")
	s.target.run(3, "link wait @", "no copy: second")
	s.target.run(3, "link status @ -o json", "second: selected but not copied", `"rate_bytes_per_second": 50000000`, `"state": "following"`)
	s.target.run(2, "link promote @", "either TOPIC... or --all")
	s.target.run(1, "link promote @ option --yes", `no topic "option"`)
	s.target.run(2, "link promote @ --all", "--delete-config max.message.bytes,compression.type", "nothing was promoted")
	wrong := filepath.Join(s.TempDir(), "wrong.properties")
	testfile.Write(s, wrong, "bootstrap.servers="+s.target.bootstrap())
	s.target.run(1, "link promote @ @ --yes --source-config "+wrong, "this command has reached the cluster")
	s.target.run(1, "link delete @ --yes", "read-only topics: options (following)")
	s.target.run(0, "link promote @ --all --no-fence --yes -o json", "nothing proves", `"applied": true`)
	s.source.expectOwnSettings()
	s.source.produce(0, "late", 1)
	s.target.run(3, "link wait @", "no copy: second")
	s.target.until(3, "link status @", "problem: ")
	s.target.run(3, "cluster health", "Link ")
	s.target.run(0, "link delete @ --yes", "deleted link options")
	s.target.run(0, "link delete @ --yes", "does not exist")
}
