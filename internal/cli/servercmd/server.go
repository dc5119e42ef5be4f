//go:build linux && !386 && !arm

package servercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/cgroup"
	"github.com/millrace/millrace/internal/base/loglevel"
	"github.com/millrace/millrace/internal/base/logoutput"
	"github.com/millrace/millrace/internal/base/sleep"
	"github.com/millrace/millrace/internal/base/tcpport"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/launch"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/growth"
	"github.com/millrace/millrace/internal/node/tier"
	"github.com/millrace/millrace/internal/security/identity"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/internal/web/schemaapi"
	"github.com/millrace/millrace/quorum"
)

type serverFlags struct {
	grown bool // This is no flag. A second node has asked to join this single voter.

	config, dataDir, portsFile string
	bucket                     string
	port                       int
	options                    []string
	container, secure, schemas bool
	join, secrets              string
	certificateNames           []string
}

// New returns the command server.
func New() *cobra.Command {
	var f serverFlags
	c := &cobra.Command{
		Use: "server [--config FILE] [--data-dir DIR] [--port N] [--ports-file FILE] [--container] " +
			"[--bucket URL] [--schemas] [--secure] [--join TOKEN] [--secrets DIR] [-o key=value]...",
		Short: "Run a broker",
		Long: `Run a broker in the foreground. Without a configuration file it is a single node on 127.0.0.1:9092. It creates topics on first
use and stores its data in ./millrace-data. SIGTERM or Ctrl-C shuts it down and exits 0. A second signal stops it at once; the
next start then has to recover the logs.

For a cluster, give every node its own node.id, and all nodes the same controller.quorum.voters, a list of id@host:port. Unless
listeners is set, a node opens its controller listener at its own address in that list. The first start waits for all voters, and
later ones for a majority. With process.roles=controller a node only votes, and with process.roles=broker it only serves clients.

Three nodes on this machine, with three replicas of each topic, to paste into a shell:

` + threeNodes,
		Example: `  millrace server
  millrace server --config /etc/millrace/server.properties --bucket s3://name/prefix   # with tiered storage
  millrace server -o listeners=PLAINTEXT://:9092 -o millrace.allow.insecure=true   # for other machines, too
  millrace server --port 0 --ports-file ports.json --schemas   # on free ports, with a schema registry`,
		Args: cli.Needs(),
	}
	c.Flags().StringVarP(&f.config, "config", "c", "", "configuration file in the format of Kafka's server.properties")
	c.Flags().StringVar(&f.dataDir, "data-dir", "", "data directory (default: log.dirs of the configuration, else ./millrace-data)")
	c.Flags().IntVar(&f.port, "port", -1, "port of the client listener; 0 gives all listeners free ports (default: as configured, else 9092)")
	c.Flags().Lookup("port").DefValue = "0" // hides the default in the help
	c.Flags().StringVar(&f.portsFile,
		"ports-file", "", "file that is written when the broker is ready: {\"kafka\": \"127.0.0.1:PORT\", \"admin\": \"127.0.0.1:PORT\", \"pid\": N}; "+
			"with --schemas it also has \"schemas\"; a node with only the controller role has \"controller\" and an empty \"kafka\"")
	c.Flags().StringArrayVarP(&f.options, "option", "o", nil, "a setting, key=value; overrides the configuration file; repeatable")
	c.Flags().BoolVar(&f.container, "container", false,
		"run as in a container: listen on all addresses, and take settings from the variables KAFKA_*, as the images of Apache Kafka, Confluent and Bitnami do")
	c.Flags().StringVar(&f.bucket, "bucket", "",
		"`URL` of the bucket for topics with remote.storage.enable=true: s3://name/prefix, or file:///dir that all nodes share; sets millrace.bucket")
	c.Flags().BoolVar(&f.schemas, "schemas", false,
		"run a schema registry at millrace.schemas.listener (default: 127.0.0.1:8081; with --secure or --container that port on all addresses)")
	c.Flags().BoolVar(&f.secure, "secure", false,
		"admit only clients with TLS and a login, on all addresses; the first start makes the certificates and a user, and says how to connect")
	c.Flags().StringVar(&f.join, "join", "", "`TOKEN` of millrace cluster join-token, with which the first start joins a secure cluster; "+
		"or a file with it, or - for the standard input. Others can see arguments, but not MILLRACE_JOIN")
	c.Flags().StringVar(&f.secrets, "secrets", "", "`DIR` of millrace cluster secrets, which all nodes share; "+
		"implies --secure, needs no join token, and issues the certificate of this node at each start")
	c.Flags().StringSliceVar(&f.certificateNames, "certificate-name", nil,
		"further `NAME` or address for the certificate that --secrets issues, such as that of a load balancer; repeatable")
	c.RunE = func(c *cobra.Command, _ []string) error {
		stderr := logoutput.New(os.Stderr)
		err := serve(c.Context(), f, c.Flags().Changed("port"), stderr)
		if flushed := stderr.Flush(); err != nil && !(flushed && stderr.HasRoom()) {
			// The process must end with its exit code, although the message cannot be written.
			os.Stderr, _ = os.OpenFile(os.DevNull, os.O_WRONLY, 0) // writes to nil fail at once, too
		}
		return err
	}
	return c
}

// loadConfig loads the configuration. defaults replace those of some settings.
func loadConfig(f serverFlags, defaults map[string]string) (*config.Config, error) {
	if f.schemas {
		defaults = withSchemas(defaults, f.container)
	}
	if f.grown {
		defaults = config.Grown(defaults)
	}
	if f.container {
		options := f.options
		if f.dataDir != "" { // the data in the directory can decide the node id
			options = append(slices.Clip(options), "log.dirs="+strings.ReplaceAll(f.dataDir, ",", `\,`))
		}
		return config.LoadContainer(defaults, f.config, os.Environ(), options)
	}
	return config.LoadWith(defaults, f.config, f.options)
}

// threeNodes are shell commands that start a cluster of three nodes on one machine.
const threeNodes = `  V=1@127.0.0.1:19093,2@127.0.0.1:29093,3@127.0.0.1:39093
  for i in 1 2 3; do
    millrace server --port ${i}9092 --data-dir n$i -o node.id=$i \
      -o controller.quorum.voters=$V \
      -o millrace.admin.listener=127.0.0.1:${i}9644 2> n$i.log &
  done
  export MILLRACE_BROKERS=127.0.0.1:19092,127.0.0.1:29092,127.0.0.1:39092
  until millrace cluster health; do sleep 1; done
`

// serve runs the broker until the context ends.
func serve(ctx context.Context, f serverFlags, portSet bool, stderr *logoutput.Output) error {
	// The broker must outlive the reader of its log.
	signal.Ignore(syscall.SIGPIPE)
	forbidCoreDumps()
	f.recallPlace()
	if f.bucket != "" {
		f.options = append(slices.Clip(f.options), config.Bucket+"="+f.bucket)
	}
	err := serveOnce(ctx, f, portSet, stderr)
	if err == errGrown {
		f.grown = true
		err = serveOnce(ctx, f, portSet, stderr)
	}
	return err
}

// serveOnce runs the broker until the context ends, or until it returns errGrown.
func serveOnce(ctx context.Context, f serverFlags, portSet bool, stderr *logoutput.Output) error {
	log, _ := loglevel.Adjustable(stderr.Logger()) // the broker finds the level
	cfg, secured, err := loadSecureConfig(ctx, f, log)
	if refused := (*cli.Failure)(nil); errors.As(err, &refused) {
		return refused
	}
	if err == nil {
		err = tier.BucketOf(cfg).Check()
	}
	if err != nil {
		return cli.NewFailure(cli.ExitUsage, "config", "the configuration is not valid:\n  "+strings.ReplaceAll(err.Error(), "\n", "\n  "), "")
	}
	if f.schemas && config.ControllerOnly(cfg) {
		return cli.NewFailure(cli.ExitUsage, "config", "--schemas asks for a schema registry, but this node has only the controller role",
			"use it on the brokers")
	}
	if f.schemas && !cfg.Schemas().On {
		return cli.NewFailure(cli.ExitUsage, "config", "--schemas asks for a schema registry, but millrace.schemas.listener is off", "remove one of the two")
	}
	if f.dataDir != "" {
		cfg.SetDataDir(f.dataDir)
	}
	if config.MayGrow(cfg) && growth.Marked(cfg.DataDirs()) {
		return errGrown
	}
	if portSet {
		if err := cfg.SetPort(f.port); err != nil {
			return cli.NewFailure(cli.ExitUsage, "usage", "--port: "+err.Error(), "")
		}
	}
	awaitPredecessor(cfg.DataDirs())
	admin, err := listenAdmin(cfg, secured != "", f.secrets, log)
	if err != nil {
		return err
	}
	defer admin.close()
	if notes := cfg.Warnings(); cfg.Voters() != nil || len(notes) > bannerNotes {
		// The banner shows only some notes, and only after a majority of the voters runs. A note
		// may be the reason why there is no majority.
		for _, note := range notes {
			log.Warn("configuration", "note", note)
		}
	}
	fresh := isNew(cfg.DataDirs())
	if fresh {
		// Without this check, a start that fails would leave a data directory behind.
		if err := checkPorts(cfg); err != nil {
			return startFailure(cfg, err)
		}
	}
	admitNodes, err := identity.AdmitsNodes(secured, clusterSettingsOf(asCluster(f, cfg, secured)), log, fresh)
	if err != nil {
		return err
	}
	limits := cgroup.Read(os.DirFS("/"))
	if !sleep.Reserved() {
		fitToMachine(limits, log)
	}
	sleep.Reserve()
	broken, removed := make(chan error, 1), make(chan struct{})
	node, err := broker.Start(broker.Options{
		Config:      cfg,
		Log:         log,
		Version:     cli.Version,
		MemoryLimit: limits.MemoryBytes,
		Join:        admitNodes,
		Cancel:      ctx.Done(),
		Removed:     func() { close(removed) },
		Fatal: func(err error) {
			select {
			case broken <- err:
			default: // the first error stops the broker
			}
		},
		ReplicateByDefault: cfg.File() == "",
	})
	if errors.Is(err, broker.ErrCancelled) {
		// The broker was stopped while it waited for other nodes, and has served no client.
		return nil
	}
	if err != nil {
		return startFailure(cfg, err)
	}
	admin.show(node, cfg)
	f.rememberPlace(secured, cfg, log)
	at := launch.Ports{Admin: admin.address(), PID: os.Getpid()}
	if config.ControllerOnly(cfg) {
		at.Controller = node.View().ControllerAddress()
	} else {
		at.Kafka = node.Addrs()[cfg.Listeners()[0].Name].String()
	}
	at.Schemas = node.View().Schemas().Address
	files, err := clientFiles(cfg, at.Kafka)
	if err != nil {
		return errors.Join(err, shutdown(node, cfg))
	}
	if f.portsFile != "" {
		if err := at.Write(f.portsFile); err != nil {
			return errors.Join(err, shutdown(node, cfg))
		}
	}
	admin.findPortUser(log)
	banner(stderr, cfg, node, admin, at, fresh, files)

	second, grown := awaitSecondNode(f, cfg, node.View().Node().ClusterID, portSet, secured, log), false
	select {
	case <-second.Asked():
		log.Info("another node wants to join, so this node starts again as a cluster")
		grown = true
	case err = <-broken:
		log.Error("the broker stops after a fatal error", "err", err)
	case <-removed:
		defer awaitSwitchOff(ctx, secured, log)
	case <-ctx.Done():
		log.Info("shutting down; send the signal again to stop at once")
	}
	second.Close()
	admin.stopping()
	if f.portsFile != "" {
		// The file is only a hint for other programs, and may be deleted already.
		_ = os.Remove(f.portsFile)
	}
	if err = errors.Join(err, shutdown(node, cfg)); err != nil || !grown {
		return err
	}
	return errGrown
}

// predecessorEnds is how long a start waits for another process to release a data directory.
const predecessorEnds = 250 * time.Millisecond

// awaitPredecessor lets a start directly after kill -9 succeed. The kernel frees the lock and the ports
// of a process only after its AIO context, which takes some tens of milliseconds.
func awaitPredecessor(dirs []string) {
	if len(dirs) == 0 {
		return
	}
	lock, until := filepath.Join(dirs[0], ".lock"), time.Now().Add(predecessorEnds)
	for held := vfs.Locked(lock); held && time.Now().Before(until); {
		held = vfs.Locked(lock)
		time.Sleep(5 * time.Millisecond) // also after the lock is free, because the ports may follow it
	}
}

// isNew reports whether no broker has used one of the data directories.
func isNew(dirs []string) bool {
	return !slices.ContainsFunc(dirs, func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, "meta.properties"))
		return err == nil
	})
}

// checkPorts returns an error if the port of a client listener is in use, or the only port of a controller.
func checkPorts(cfg *config.Config) error {
	listeners := cfg.Listeners()
	if config.ControllerOnly(cfg) {
		listeners = []config.Listener{cfg.ControllerListener()}
	}
	for _, l := range listeners {
		if l.Port == 0 {
			continue
		}
		if err := tcpport.CheckFree(l.Address()); err != nil {
			return err
		}
	}
	return nil
}

func shutdown(node *broker.Node, cfg *config.Config) error {
	ctx, cancel := context.WithTimeout(context.Background(), cfg.Duration("millrace.drain.timeout.ms"))
	defer cancel()
	return node.Shutdown(ctx)
}

// startFailure converts an error at the start to a failure with a hint.
func startFailure(cfg *config.Config, err error) error {
	if errors.Is(err, broker.ErrNoBucket) {
		return cli.NewFailure(cli.ExitUsage, "config", err.Error(), "start the node with --bucket and the URL that the cluster has used")
	}
	if errors.Is(err, schemaapi.ErrListen) {
		return schemasFailure(cfg, err)
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		listeners, another := cfg.Listeners(), "use another port with --port N; --port 0 chooses a free port"
		if config.ControllerOnly(cfg) {
			another = "give the controller another port in listeners, and in the settings that name the voters"
		}
		if cfg.Voters() != nil {
			listeners = append(listeners[:len(listeners):len(listeners)], cfg.ControllerListener())
		}
		for _, l := range listeners {
			pid, command, ok := launch.PortHolder(l)
			if !ok {
				continue
			}
			return cli.NewFailure(cli.ExitFailed, "port_in_use", fmt.Sprintf("port %d is in use by process %d (%s)", l.Port, pid, command),
				"stop that process, or "+another)
		}
		var taken []string
		for _, l := range listeners {
			taken = append(taken, l.Address())
		}
		// /proc/net/tcp does not list the port of a node that still refuses connections.
		const by = "a node that is still starting, or by a process of another user or container"
		return cli.NewFailure(cli.ExitFailed, "port_in_use", strings.Join(taken, ", ")+": the port is in use by "+by, another)
	}
	var lost *engine.LostIdentityError
	var path *fs.PathError
	switch {
	case errors.As(err, &path) && errors.Is(err, fs.ErrPermission):
		// Usual for directories that are mounted into a container, and for the service
		return cli.NewFailure(cli.ExitFailed, "data_dir_permission", err.Error(),
			fmt.Sprintf("user %d must be able to write there: chown -R %[1]d:%d DIRECTORY", os.Geteuid(), os.Getegid()))
	case errors.As(err, &lost):
		return cli.NewFailure(cli.ExitFailed, "data_dir_incomplete", err.Error(), "")
	case strings.Contains(err.Error(), "it belongs to node.id="):
		return cli.NewFailure(cli.ExitFailed, "start", err.Error(),
			"start the node with the settings of its last start, such as -o node.id=N and -o controller.quorum.voters=...")
	case errors.Is(err, vfs.ErrLocked):
		return cli.NewFailure(cli.ExitFailed, "data_dir_in_use", err.Error(),
			"another server uses this directory: stop it, or use another directory with --data-dir")
	case errors.Is(err, engine.ErrForeign), errors.Is(err, quorum.ErrKafka):
		return cli.NewFailure(cli.ExitFailed, "data_dir_foreign", err.Error(), "use an empty or new directory with --data-dir")
	}
	return cli.NewFailure(cli.ExitFailed, "start", err.Error(), "")
}

// reachable returns the address of a listener for programs on this machine.
func reachable(listener string) string {
	if at, err := netip.ParseAddrPort(listener); err == nil && at.Addr().IsUnspecified() {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), at.Port()).String()
	}
	return listener
}

// bannerNotes is the largest number of notes in the banner. If there are more, the log has all of
// them.
const bannerNotes = 3

// banner prints a few lines about the running broker.
// secured is the directory of new files for clients, or "".
func banner(w io.Writer, cfg *config.Config, node *broker.Node, admin *adminListener, at launch.Ports, fresh bool, secured string) {
	dirs := slices.Clone(cfg.DataDirs())
	for i, dir := range dirs {
		if absolute, err := filepath.Abs(dir); err == nil {
			dirs[i] = absolute
		}
	}
	var listeners []string
	for _, l := range cfg.Listeners() {
		listeners = append(listeners, l.Name+"://"+node.Addrs()[l.Name].String())
	}
	if config.ControllerOnly(cfg) {
		listeners = append(listeners, cfg.ControllerListener().String())
	}
	if at.Admin != "" {
		listeners = append(listeners, "http://"+at.Admin+"/metrics")
	}
	durability := node.Durability()
	var b strings.Builder
	fmt.Fprintf(&b, "millrace %s, node %d, pid %d\n", cli.Version, cfg.Int("node.id"), os.Getpid())
	// Someone who starts the server in another directory by mistake looks for the topics.
	content := "new"
	if !fresh {
		content = cli.Counted(node.View().Node().Topics, "topic")
	}
	fmt.Fprintf(&b, "  data        %s (%s)\n", strings.Join(dirs, ", "), content)
	fmt.Fprintf(&b, "  listeners   %s\n", strings.Join(listeners, ", "))
	if address := admin.consoleAddress(); address != "" {
		fmt.Fprintf(&b, "  console     %s\n", address)
	}
	if at.Schemas != "" {
		fmt.Fprintf(&b, "  schemas     %s\n", schemasURL(node, at.Schemas))
	}
	if url := cfg.String(config.Bucket); url != "" && !config.ControllerOnly(cfg) {
		fmt.Fprintf(&b, "  bucket      %s, for topics with remote.storage.enable=true\n", url)
	}
	if config.ControllerOnly(cfg) {
		b.WriteString("  role        controller: it holds no partitions, and clients connect to the brokers\n")
	} else {
		sentence := durability.Sentence()
		if topics, _ := cfg.TopicConfig(nil); topics.AllButOne && durability == config.Fsync { // the defaults are valid
			sentence += "; with min.insync.replicas of 2 or more, one further replica may flush late"
		}
		fmt.Fprintf(&b, "  durability  %s: %s\n", durability, sentence)
	}
	notes := cfg.Warnings()
	if admin.note != "" {
		notes = append([]string{admin.note}, notes...)
	}
	if names := cfg.Ineffective(); len(names) > 0 {
		notes = append(notes, "settings without effect: "+strings.Join(names, ", "))
	}
	if len(notes) > bannerNotes {
		notes = append(notes[:2:2], fmt.Sprintf("%s (and %d more notes)", notes[2], len(notes)-bannerNotes))
	}
	for _, note := range notes {
		fmt.Fprintf(&b, "  note        %s\n", note)
	}
	where := ""
	if address := reachable(at.Kafka); address != "127.0.0.1:9092" {
		where = " -b " + address
	}
	switch {
	case config.ControllerOnly(cfg):
	case secured != "":
		fmt.Fprintf(&b, "  clients     log in as %s with %s\n", identity.FirstUser, filepath.Join(secured, identity.PropertiesFile))
		fmt.Fprintf(&b, "  next        . %s; echo hello | millrace produce greetings\n", identity.ShellWord(filepath.Join(secured, identity.EnvironmentFile)))
	default:
		if l := cfg.Listeners()[0]; l.SASL() || l.TLS() {
			where += " --command-config client.properties   # with the settings for " + l.Protocol
		}
		fmt.Fprintf(&b, "  next        echo hello | millrace produce greetings%s\n", where)
	}
	_, _ = io.WriteString(w, cli.Fit(b.String(), cli.TerminalWidth(os.Stderr), 12)) // the broker runs even if stderr is closed
}
