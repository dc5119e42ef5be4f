// Package accesscmd has the commands user, acl and quota, which say what a client may do.
package accesscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/term"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/stall"
	"github.com/millrace/millrace/internal/security/sasl"
)

// NewUser returns the command user.
func NewUser() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "user",
		Short: "List, add and delete users that log in with a password (SCRAM)",
		Example: `  millrace user list
  millrace user add alice
  millrace user delete alice`,
	}, newUserList(), newUserAdd(), newUserDelete())
}

type (
	userCredential struct {
		Mechanism  string `json:"mechanism"`
		Iterations int32  `json:"iterations"`
	}
	userRow struct {
		Name        string           `json:"name"`
		Credentials []userCredential `json:"credentials"`
	}
	userList struct {
		Schema string    `json:"schema"`
		Users  []userRow `json:"users"`
	}
)

func newUserList() *cobra.Command {
	c := &cobra.Command{
		Use:   "list",
		Short: "List the users with a password in the cluster",
		Long:  `Users of PLAIN are not in the list. They are in the settings of the brokers: listener.name.NAME.plain.sasl.jaas.config.`,
		Example: `  millrace user list
  millrace user list -o json | jq -r '.users[].name'`,
		Args: cli.Needs(),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json", "name")
	c.RunE = flags.WithCluster(func(c *cobra.Command, _ []string, cl *client.Cluster) error {
		users, err := listUsers(c.Context(), cl)
		if err != nil {
			return err
		}
		return userList{"millrace.user.list/v1", users}.print(*output)
	})
	return c
}

func (d userList) print(output string) error {
	switch output {
	case "json":
		return cli.PrintJSON(os.Stdout, d)
	case "name":
		for _, u := range d.Users {
			if err := cli.PrintLine(u.Name); err != nil {
				return err
			}
		}
		return nil
	}
	rows := [][]string{{"USER", "MECHANISM", "ITERATIONS"}}
	for _, u := range d.Users {
		for _, c := range u.Credentials {
			rows = append(rows, []string{u.Name, c.Mechanism, fmt.Sprint(c.Iterations)})
		}
	}
	return cli.PrintTable(os.Stdout, rows)
}

// listUsers returns those of the named users that have SCRAM credentials, sorted by name. Without
// names it returns all of them. A name must not occur twice.
func listUsers(ctx context.Context, cl *client.Cluster, names ...string) ([]userRow, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	request := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range names {
		request.Users = append(request.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}
	response, err := request.RequestWith(ctx, stall.NamingDials(cl.Raw))
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	users := []userRow{}
	for _, r := range response.Results {
		if err := kerr.ErrorForCode(r.ErrorCode); errors.Is(err, kerr.ResourceNotFound) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("user %q: %w", r.User, err)
		}
		u := userRow{r.User, []userCredential{}}
		for _, c := range r.CredentialInfos {
			u.Credentials = append(u.Credentials, userCredential{sasl.Scram(c.Mechanism).String(), c.Iterations})
		}
		users = append(users, u)
	}
	slices.SortFunc(users, func(a, b userRow) int { return strings.Compare(a.Name, b.Name) })
	return users, nil
}

type userAdded struct {
	Schema     string   `json:"schema"`
	Name       string   `json:"name"`
	Mechanisms []string `json:"mechanisms"`
	Replaced   bool     `json:"replaced"` // the user had a password before
}

func newUserAdd() *cobra.Command {
	c := &cobra.Command{
		Use:   "add USER [--password-file FILE] [--replace]",
		Short: "Add a user, or change the password of one",
		Long: `The command asks for the password on the terminal. Elsewhere it reads it from --password-file; - is the standard input. The
password itself never leaves this machine: the broker gets a value that is derived from it. Still, use a connection with TLS.`,
		Example: `  millrace user add alice
  millrace user add alice --replace
  openssl rand -hex 16 | tee alice.txt | millrace user add alice --password-file -`,
		Args:              cli.Needs("USER"),
		ValidArgsFunction: connect.CompleteFirst(everyUser),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	file := c.Flags().String("password-file", "", "`FILE` with the password of the new user")
	only := c.Flags().String("mechanism", "", "only SCRAM-SHA-256 or SCRAM-SHA-512 (default: both)")
	iterations := c.Flags().Int("iterations", sasl.DefaultIterations, "more iterations slow down the search for a stolen password, and each login")
	replace := c.Flags().Bool("replace", false, "change the password if the user exists")
	cli.CompleteFlag(c, "mechanism", cli.CompleteOneOf(sasl.ScramSHA256, sasl.ScramSHA512))
	cli.CompleteNoFiles(c, "iterations")
	c.RunE = func(c *cobra.Command, args []string) error {
		mechanisms := []sasl.Scram{sasl.SHA512, sasl.SHA256}
		if *only != "" {
			m, ok := sasl.ScramOf(strings.ToUpper(*only))
			if !ok {
				return cli.Usage(c, fmt.Errorf("--mechanism %s: expected SCRAM-SHA-256 or SCRAM-SHA-512", *only))
			}
			mechanisms = []sasl.Scram{m}
		}
		if *iterations < sasl.MinIterations || *iterations > sasl.MaxIterations {
			return cli.Usage(c, fmt.Errorf("--iterations %d: expected %d to %d", *iterations, sasl.MinIterations, sasl.MaxIterations))
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		users, err := listUsers(c.Context(), cl, args[0])
		if err != nil {
			return err
		}
		exists := len(users) > 0
		if exists && !*replace {
			return cli.NewFailure(cli.ExitFailed, "user_exists", fmt.Sprintf("user %q exists", args[0]), "change the password with --replace")
		}
		password, err := newPassword(args[0], *file)
		if err != nil {
			return err
		}
		done := userAdded{"millrace.user.add/v1", args[0], []string{}, exists}
		for _, m := range mechanisms {
			if err := setPassword(c.Context(), cl, args[0], password, m, *iterations); err != nil {
				return err
			}
			done.Mechanisms = append(done.Mechanisms, m.String())
		}
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, done)
		}
		verb := "added "
		if exists {
			verb = "changed the password of "
		}
		return cli.PrintLine(verb + done.Name + ": " + strings.Join(done.Mechanisms, ", "))
	}
	return c
}

// newPassword reads the password of a new user.
func newPassword(user, file string) (sasl.Secret, error) {
	var password sasl.Secret
	switch {
	case file == "-":
		// Opening /dev/stdin fails if another user has created the pipe, as with sudo -u.
		text, err := textfile.ReadFrom(os.Stdin, "the standard input")
		if err != nil {
			return "", err
		}
		password = sasl.Secret(strings.TrimRight(text, "\n"))
	case file != "":
		var err error
		if password, err = connect.ReadPasswordFile(file); err != nil {
			return "", err
		}
	case !term.IsTerminal(int(os.Stdin.Fd())):
		return "", cli.NewFailure(cli.ExitUsage, "usage", "the password is missing", "use --password-file FILE, or --password-file - for the standard input")
	default:
		var err error
		if password, err = connect.AskPassword("new password of " + user); err != nil {
			return "", err
		}
		again, err := connect.AskPassword("again")
		if err != nil {
			return "", err
		}
		if again != password {
			return "", cli.NewFailure(cli.ExitUsage, "usage", "the passwords differ", "")
		}
	}
	if password == "" || strings.ContainsAny(string(password), "\n\x00") {
		return "", cli.NewFailure(cli.ExitUsage, "usage", "the password must be one line, and not empty", "")
	}
	connect.WarnOfOuterBlanks(password)
	return password, nil
}

// setPassword stores a credential. A request may change each user only once.
func setPassword(ctx context.Context, cl *client.Cluster, user string, password sasl.Secret, m sasl.Scram, iterations int) error {
	salt := sasl.NewSalt()
	request := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	one := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
	one.Name = user
	one.Mechanism = int8(m)
	one.Iterations = int32(iterations)
	one.Salt, one.SaltedPassword = salt, m.Salted(password, salt, iterations)
	request.Upsertions = append(request.Upsertions, one)
	return alterUser(ctx, cl, request)
}

func alterUser(ctx context.Context, cl *client.Cluster, request *kmsg.AlterUserSCRAMCredentialsRequest) error {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	response, err := request.RequestWith(ctx, cl.Raw)
	if err != nil {
		return err
	}
	if len(response.Results) != 1 {
		return errors.New("the response of the broker does not contain the user")
	}
	r := response.Results[0]
	if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
		f := cli.Explain(err)
		return cli.NewFailure(f.Exit, f.Code, fmt.Sprintf("user %q: %s", r.User, client.KafkaError(err, client.OrEmpty(r.ErrorMessage))), f.Hint)
	}
	return nil
}

type (
	userDeletion struct {
		Name  string `json:"name"`
		Found bool   `json:"found"`
		Error string `json:"error,omitempty"`
	}
	userDeletions struct {
		endsTokens bool

		Schema  string         `json:"schema"`
		Applied bool           `json:"applied"`
		Users   []userDeletion `json:"users"`
		Tokens  []userToken    `json:"tokens,omitempty"`
	}
)

func newUserDelete() *cobra.Command {
	c := &cobra.Command{
		Use:   "delete USER... [--yes]",
		Short: "Delete users; their connections close",
		Long: `The ACLs of a user stay. They apply again if the user is added again.

The delegation tokens that a user owns or has requested stay valid, and the command names them. --end-tokens ends them.
With --if-exists it also ends those of a user that was deleted earlier, or that logs in without a password.

` + cli.ConsentHelp,
		Example: `  millrace user delete alice
  millrace user delete alice bob --yes`,
		Args:              cli.Needs("USER..."),
		ValidArgsFunction: connect.Complete(everyUser),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	agreed := cli.AddConsent(c)
	lenient := c.Flags().Bool("if-exists", false, "do not fail if a user does not exist")
	endsTokens := c.Flags().Bool("end-tokens", false, "also end the delegation tokens of the users")
	c.RunE = flags.WithCluster(func(c *cobra.Command, names []string, cl *client.Cluster) error {
		names = cli.DistinctNames(names)
		users, err := listUsers(c.Context(), cl, names...)
		if err != nil {
			return err
		}
		plan := userDeletions{Schema: "millrace.user.delete/v1", Users: []userDeletion{}, endsTokens: *endsTokens}
		found := map[string]userRow{}
		for _, name := range names {
			at := slices.IndexFunc(users, func(u userRow) bool { return u.Name == name })
			if at < 0 && !*lenient {
				return cli.NewFailure(cli.ExitFailed, "unknown_user", fmt.Sprintf("user %q does not exist", name), "millrace user list shows all users")
			}
			plan.Users = append(plan.Users, userDeletion{Name: name, Found: at >= 0})
			if at >= 0 {
				found[name] = users[at]
			}
		}
		if err := plan.findTokens(c.Context(), cl); err != nil {
			return err
		}
		return plan.carryOut(c.Context(), cl, found, *output, agreed)
	})
	return c
}

// carryOut prints the plan, asks for confirmation and deletes the users.
func (p *userDeletions) carryOut(ctx context.Context, cl *client.Cluster, found map[string]userRow, output string, agreed *cli.Consent) error {
	if output != "json" && (!agreed.Yes || agreed.DryRun) {
		for _, u := range p.Users {
			if u.Found {
				if err := cli.PrintLine("would delete " + u.Name); err != nil {
					return err
				}
			}
		}
		if p.endsTokens {
			if err := p.printTokens("would end"); err != nil {
				return err
			}
		}
	}
	var err error
	if len(found) > 0 || (p.endsTokens && len(p.Tokens) > 0) {
		p.Applied, err = agreed.Given(output, "deleted")
	}
	var failed []string
	for i := range p.Users {
		u := &p.Users[i]
		if !p.Applied || !u.Found {
			continue
		}
		if one := deleteUser(ctx, cl, found[u.Name]); one != nil {
			u.Error = one.Error()
			failed = append(failed, u.Error)
		} else if output != "json" {
			if err := cli.PrintLine("deleted " + u.Name); err != nil {
				return err
			}
		}
	}
	if p.Applied && p.endsTokens {
		err = p.endTokens(ctx, cl, output != "json")
	}
	if !p.endsTokens {
		p.warnOfTokens()
	}
	if output == "json" {
		if err := cli.PrintJSON(os.Stdout, p); err != nil {
			return err
		}
	}
	return cmp.Or(cli.AllFailures(failed), err)
}

// deleteUser removes every credential of a user.
func deleteUser(ctx context.Context, cl *client.Cluster, u userRow) error {
	for _, c := range u.Credentials {
		m, _ := sasl.ScramOf(c.Mechanism)
		request := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		one := kmsg.NewAlterUserSCRAMCredentialsRequestDeletion()
		one.Name, one.Mechanism = u.Name, int8(m)
		request.Deletions = append(request.Deletions, one)
		if err := alterUser(ctx, cl, request); err != nil {
			return err
		}
	}
	return nil
}

func everyUser(ctx context.Context, cl *client.Cluster, _ []string, _ string) []string {
	users, err := listUsers(ctx, cl)
	if err != nil {
		return nil
	}
	var names []string
	for _, u := range users {
		names = append(names, u.Name)
	}
	return names
}
