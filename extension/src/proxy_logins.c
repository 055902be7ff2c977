/*-------------------------------------------------------------------------
 *
 * proxy_logins.c
 *	  Keeps a proxy from lending its address to its clients.
 *
 * The server sees every client of HAProxy at the proxy's address.  A line of
 * pg_hba.conf that trusts the nodes would so admit whoever reaches a proxy.
 * The commands refuse such a line, but anybody may edit the file.  So the
 * worker lists the proxies' addresses (src/proxy/files/address-list.ts), and a
 * login from there by such a line ends here.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <netdb.h>

/*
 * With these, libpq-be.h needs the headers of Kerberos and OpenSSL, which a
 * host may lack.  They change only fields of Port that follow those read here.
 */
#undef ENABLE_GSS
#undef USE_OPENSSL

#include "access/xlogdefs.h"
#include "common/ip.h"
#include "libpq/auth.h"
#include "libpq/hba.h"
#include "storage/fd.h"

#include "protections.h"

#define LIST_FILE "pgkeeper.proxies"
#define GUARDED "guarded "

static ClientAuthentication_hook_type prev_ClientAuthentication;

static bool
matches_every_address(const HbaLine *line)
{
	if (line->ip_cmp_method != ipCmpMask || line->hostname != NULL)
		return line->ip_cmp_method == ipCmpAll;
	if (line->mask.ss_family == AF_INET)
		return ((const struct sockaddr_in *) &line->mask)->sin_addr.s_addr == 0;
	return IN6_IS_ADDR_UNSPECIFIED(&((const struct sockaddr_in6 *) &line->mask)->sin6_addr);
}

/* ident asks the proxy's host, which names the user of HAProxy. */
static bool
admits_by_address(const HbaLine *line)
{
	if (line == NULL || line->conntype == ctLocal || line->clientcert != clientCertOff)
		return false;
	return line->auth_method == uaIdent ||
		(line->auth_method == uaTrust && !matches_every_address(line));
}

static bool
is_guarded(const char *address)
{
	char	   *wanted = psprintf(GUARDED "%s\n", address);
	FILE	   *file = AllocateFile(LIST_FILE, "r");
	char		entry[NI_MAXHOST + sizeof(GUARDED) + 1];
	bool		found = false;

	if (file == NULL && errno == ENOENT)
		return false;
	if (file == NULL)
		ereport(FATAL,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\": %m", LIST_FILE)));
	while (!found && fgets(entry, sizeof(entry), file) != NULL)
		found = strcmp(entry, wanted) == 0;
	FreeFile(file);
	return found;
}

static void
proxy_ClientAuthentication(Port *port, int status)
{
	char		address[NI_MAXHOST];

	if (prev_ClientAuthentication)
		prev_ClientAuthentication(port, status);
	if (status != STATUS_OK || !admits_by_address(port->hba))
		return;
	/* With log_hostname, port->remote_host is a name. */
	pg_getnameinfo_all(&port->raddr.addr, port->raddr.salen,
					   address, sizeof(address), NULL, 0, NI_NUMERICHOST);
	if (is_guarded(address))
		ereport(FATAL,
				(errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
				 errmsg("pgkeeper refuses a login without a password from %s, because a proxy runs there",
						address),
				 errdetail_log("Line %d of the client rules would admit everybody who reaches that proxy.",
							   port->hba->linenumber),
				 errhint("Run pgkeeper check, which names the rule to change.")));
}

void
GateGuardProxyLogins(void)
{
	prev_ClientAuthentication = ClientAuthentication_hook;
	ClientAuthentication_hook = proxy_ClientAuthentication;
}
