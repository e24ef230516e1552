/* The flags of all commands, the built-in commands, and the root of the command tree. */
#include "ctl.h"

const char *const ctl_groups[CTL_GROUPS] = {[CTL_GROUP_KV] = "Key-value commands",
                                            [CTL_GROUP_CLUSTER] = "Cluster maintenance commands",
                                            [CTL_GROUP_CONCURRENCY] = "Concurrency commands",
                                            [CTL_GROUP_AUTH] = "Authentication commands",
                                            [CTL_GROUP_UTILITY] = "Utility commands"};

/* --- flags of all commands (ctl_globals), by name, since the environment is read in this order ------ */

#define GLOBAL(field) offsetof(struct ctl_globals, field)

const struct cli_flag ctl_global_rows[CTL_GLOBAL_ROWS] = {
    {"auth-jwt-token", CLI_STRING, 0, GLOBAL(token), NULL,
     "token to send with every request, in place of a login", NULL},
    {"cacert", CLI_STRING, 0, GLOBAL(cacert), NULL, "bundle of CA certificates to trust", NULL},
    {"cert", CLI_STRING, 0, GLOBAL(cert), NULL, "certificate to show to the server", NULL},
    {"command-timeout", CLI_DURATION, 0, GLOBAL(command_timeout_ns), "5s",
     "time for each request of a short command", NULL},
    {"debug", CLI_BOOL, 0, GLOBAL(debug), NULL, "print the settings in effect on standard error",
     NULL},
    {"dial-timeout", CLI_DURATION, 0, GLOBAL(dial_timeout_ns), "2s", "time for the login", NULL},
    {"discovery-srv", CLI_STRING, 'd', GLOBAL(discovery_srv), NULL,
     "domain whose SRV records name the endpoints", NULL},
    {"discovery-srv-name", CLI_STRING, 0, GLOBAL(discovery_srv_name), NULL,
     "name of the service in those records", NULL},
    {"endpoints", CLI_LIST, 0, GLOBAL(endpoints), "127.0.0.1:2379",
     "members to talk to: host:port, http://host:port, unix:PATH", NULL},
    {"hex", CLI_BOOL, 0, GLOBAL(hex), NULL, "print byte strings and ids in hexadecimal", NULL},
    {"insecure-discovery", CLI_BOOL, 0, GLOBAL(insecure_discovery), "true",
     "accept http endpoints from SRV records", NULL},
    {"insecure-skip-tls-verify", CLI_BOOL, 0, GLOBAL(insecure_skip_verify), NULL,
     "do not check the server's certificate", NULL},
    {"insecure-transport", CLI_BOOL, 0, GLOBAL(insecure_transport), "true",
     "no TLS unless something asks for it", NULL},
    {"keepalive-time", CLI_DURATION, 0, GLOBAL(keepalive_time_ns), "2s",
     "silence after which the server is pinged; at least 10 s", NULL},
    {"keepalive-timeout", CLI_DURATION, 0, GLOBAL(keepalive_timeout_ns), "6s",
     "time for the answer to a ping", NULL},
    {"key", CLI_STRING, 0, GLOBAL(key), NULL, "private key of the certificate", NULL},
    {"max-recv-bytes", CLI_INT, 0, GLOBAL(max_recv_bytes), NULL,
     "largest answer to accept; 0 means 2147483647", NULL},
    {"max-request-bytes", CLI_INT, 0, GLOBAL(max_request_bytes), NULL,
     "largest request to send; 0 means 2 MiB", NULL},
    {"password", CLI_STRING, 0, GLOBAL(password), NULL, "password of --user", NULL},
    {"user", CLI_STRING, 0, GLOBAL(user), NULL,
     "name[:password] to log in with; asks for a missing password", NULL},
    {"write-out", CLI_STRING, 'w', GLOBAL(write_out), "simple",
     "output format: fields, json, jsonl, protobuf, simple or table",
     "fields json jsonl protobuf simple table"}};

/* --- built-in commands ------------------------------------------------------------------------ */

const struct cli_command ctl_completion_command = {
    .name = "completion",
    .usage = "[bash|zsh|fish|powershell]",
    .brief = "Print the script that completes commands in a shell",
    .details = "Print the script that completes commands in a shell. For bash:\n\n"
               "    source <(etcdctl completion bash)",
    .group = CTL_GROUP_UTILITY,
    .choices = "bash zsh fish powershell",
    .run = cli_run_completion,
};

const struct cli_command ctl_help_command = {
    .name = "help",
    .usage = "[command]",
    .brief = "Help about any command",
    .group = CTL_GROUP_UTILITY,
    .run = cli_run_help,
};

const struct cli_command ctl_options_command = {
    .name = "options",
    .brief = "Show the flags that every command takes",
    .group = CTL_GROUP_UTILITY,
    .run = cli_run_options,
};

const struct cli_command ctl_complete_command = {
    .name = "__complete",
    .brief = "",
    .hidden = true,
    .raw = true,
    .run = cli_run_complete,
};

const struct cli_command ctl_complete_bare_command = {
    .name = "__completeNoDesc",
    .brief = "",
    .hidden = true,
    .raw = true,
    .run = cli_run_complete_bare,
};

const struct cli_command ctl_manual_command = {
    .name = "__manual",
    .brief = "",
    .hidden = true,
    .run = cli_run_manual,
};

const struct cli_command *ctl_root(void)
{
    static const struct cli_command *const ALL[] = {
#define COMMAND(name) &ctl_##name##_command,
#include "commands.def"
#undef COMMAND
    };
    static struct cli_command subs[sizeof ALL / sizeof ALL[0]];
    static const struct cli_command ROOT = {.name = "",
                                            .brief = "command line client of etcd",
                                            .details = "The command line client of etcd.",
                                            .subs = subs,
                                            .sub_count = sizeof subs / sizeof *subs};
    for (size_t i = 0; i < ROOT.sub_count; i++)
        subs[i] = *ALL[i];
    return &ROOT;
}
