/* The flags of all commands, the built-in commands, and the root of the command tree. */
#include "ctl.h"

const char *const ctl_groups[CTL_GROUPS] = {[CTL_GROUP_KV] = "Keys",
                                            [CTL_GROUP_CLUSTER] = "Cluster",
                                            [CTL_GROUP_CONCURRENCY] = "Locks",
                                            [CTL_GROUP_AUTH] = "Access",
                                            [CTL_GROUP_UTILITY] = "Other"};

/* --- flags of all commands (ctl_globals), by name, since the environment is read in this order ------ */

#define GLOBAL(field) offsetof(struct ctl_globals, field)

const struct cli_flag ctl_global_rows[CTL_GLOBAL_ROWS] = {
    {"auth-jwt-token", CLI_STRING, 0, GLOBAL(token), NULL,
     "authentication token to send instead of logging in", NULL},
    {"cacert", CLI_STRING, 0, GLOBAL(cacert), NULL,
     "CA bundle for verifying the server's certificate", NULL},
    {"cert", CLI_STRING, 0, GLOBAL(cert), NULL, "client certificate file", NULL},
    {"command-timeout", CLI_DURATION, 0, GLOBAL(command_timeout_ns), "5s",
     "timeout for each request of a short-running command", NULL},
    {"context", CLI_STRING, 0, GLOBAL(context), NULL,
     "use the settings of this context: the file NAME.env in ~/.config/etcd or /etc/etcd/contexts, "
     "or the file at this path",
     NULL},
    {"debug", CLI_BOOL, 0, GLOBAL(debug), NULL, "print the effective settings on standard error",
     NULL},
    {"dial-timeout", CLI_DURATION, 0, GLOBAL(dial_timeout_ns), "2s",
     "timeout for connecting and logging in", NULL},
    {"discovery-srv", CLI_STRING, 'd', GLOBAL(discovery_srv), NULL,
     "domain whose SRV records list the endpoints", NULL},
    {"discovery-srv-name", CLI_STRING, 0, GLOBAL(discovery_srv_name), NULL,
     "service name for the SRV lookup", NULL},
    {"endpoints", CLI_LIST, 0, GLOBAL(endpoints), "127.0.0.1:2379",
     "members to connect to: host:port, http://host:port or unix:PATH", NULL},
    {"error-format", CLI_STRING, 0, GLOBAL(error_format), "text",
     "format of errors and warnings on standard error: text or json", "text json"},
    {"hex", CLI_BOOL, 0, GLOBAL(hex), NULL, "print byte strings and IDs in hexadecimal", NULL},
    {"insecure-discovery", CLI_BOOL, 0, GLOBAL(insecure_discovery), "true",
     "accept http endpoints from SRV records", NULL},
    {"insecure-skip-tls-verify", CLI_BOOL, 0, GLOBAL(insecure_skip_verify), NULL,
     "do not verify the server's certificate", NULL},
    {"insecure-transport", CLI_BOOL, 0, GLOBAL(insecure_transport), "true",
     "connect without TLS unless a TLS flag or an https URL is given", NULL},
    {"json-ids", CLI_STRING, 0, GLOBAL(json_ids), "decimal",
     "how -w json prints IDs: decimal (numbers, which jq may round) or hex (strings)",
     "decimal hex"},
    {"keepalive-time", CLI_DURATION, 0, GLOBAL(keepalive_time_ns), "2s",
     "idle time after which the server is pinged; a value below 10s is raised to 10s", NULL},
    {"keepalive-timeout", CLI_DURATION, 0, GLOBAL(keepalive_timeout_ns), "6s",
     "timeout for the response to a ping", NULL},
    {"key", CLI_STRING, 0, GLOBAL(key), NULL, "private key file of the client certificate", NULL},
    {"max-recv-bytes", CLI_INT, 0, GLOBAL(max_recv_bytes), NULL,
     "maximum response size in bytes; 0 means 2147483647", NULL},
    {"max-request-bytes", CLI_INT, 0, GLOBAL(max_request_bytes), NULL,
     "maximum request size in bytes; 0 means 2 MiB", NULL},
    {"password", CLI_STRING, 0, GLOBAL(password), NULL, "password for --user", NULL},
    {"password-fd", CLI_INT, 0, GLOBAL(password_fd), "-1",
     "read the password for --user from this file descriptor", NULL},
    {"password-file", CLI_STRING, 0, GLOBAL(password_file), NULL,
     "read the password for --user from this file", NULL},
    {"strict-exit", CLI_BOOL, 0, GLOBAL(strict_exit), NULL,
     "use a separate exit code for each cause: 2 unreachable or timed out, 6 not found, 7 denied, "
     "8 compacted or future revision, 9 a comparison of txn is false",
     NULL},
    {"user", CLI_STRING, 0, GLOBAL(user), NULL,
     "name[:password] to log in with; prompts if there is no password", NULL},
    {"write-out", CLI_STRING, 'w', GLOBAL(write_out), "simple",
     "output format: fields, json, jsonl (or --jsonl), protobuf, simple or table",
     "fields json jsonl protobuf simple table"}};

/* --- built-in commands ------------------------------------------------------------------------ */

const struct cli_command ctl_completion_command =
    CLI_COMPLETION_COMMAND("etcd-ctl", CTL_GROUP_UTILITY);
const struct cli_command ctl_help_command = CLI_HELP_COMMAND(CTL_GROUP_UTILITY);
const struct cli_command ctl_options_command = CLI_OPTIONS_COMMAND(CTL_GROUP_UTILITY);
const struct cli_command ctl_complete_command = CLI_COMPLETE_COMMAND;
const struct cli_command ctl_complete_bare_command = CLI_COMPLETE_BARE_COMMAND;
const struct cli_command ctl_manual_command = CLI_MANUAL_COMMAND;

const struct cli_command *ctl_root(void)
{
    static const struct cli_command *const ALL[] = {
#define COMMAND(name) &ctl_##name##_command,
#include "commands.def"
#undef COMMAND
    };
    static struct cli_command subs[sizeof ALL / sizeof ALL[0]];
    static const struct cli_command ROOT = {.name = "",
                                            .brief = "command-line client for etcd",
                                            .details = "The command-line client for etcd.",
                                            .subs = subs,
                                            .sub_count = sizeof subs / sizeof *subs};
    for (size_t i = 0; i < ROOT.sub_count; i++)
        subs[i] = *ALL[i];
    return &ROOT;
}
