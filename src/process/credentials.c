/* A Node-API addon with the C library's calls that change the user. credentials.ts says when it is used. */
#define _GNU_SOURCE
#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>

#include <node_api.h>

#define MAX_IDS 65536

static uint32_t ids[MAX_IDS];

static int
init_groups(uid_t uid, gid_t gid)
{
	struct passwd *account = getpwuid(uid);

	errno = ENOENT;
	return account == NULL ? -1 : initgroups(account->pw_name, gid);
}

/* glibc applies each of these calls to all threads. */
static int
apply(const char *name, uint32_t count)
{
	if (strcmp(name, "setgroups") == 0)
		return setgroups(count, ids);
	if (count == 2 && strcmp(name, "initgroups") == 0)
		return init_groups(ids[0], ids[1]);
	if (count == 1 && strcmp(name, "setuid") == 0)
		return setuid(ids[0]);
	if (count == 1 && strcmp(name, "seteuid") == 0)
		return seteuid(ids[0]);
	if (count == 1 && strcmp(name, "setgid") == 0)
		return setgid(ids[0]);
	if (count == 1 && strcmp(name, "setegid") == 0)
		return setegid(ids[0]);
	errno = EINVAL;
	return -1;
}

/* call(name, ids) throws if the call fails. */
static napi_value
call(napi_env env, napi_callback_info info)
{
	size_t		argc = 2;
	napi_value	argv[2];
	napi_value	element;
	char		name[16];
	uint32_t	count = 0;
	int			is_valid;

	is_valid = napi_get_cb_info(env, info, &argc, argv, NULL, NULL) == napi_ok &&
		napi_get_value_string_utf8(env, argv[0], name, sizeof(name), NULL) == napi_ok &&
		napi_get_array_length(env, argv[1], &count) == napi_ok && count <= MAX_IDS;
	for (uint32_t i = 0; is_valid && i < count; i++)
		is_valid = napi_get_element(env, argv[1], i, &element) == napi_ok &&
			napi_get_value_uint32(env, element, &ids[i]) == napi_ok;
	if (!is_valid || apply(name, count) != 0)
		napi_throw_error(env, NULL, strerror(is_valid ? errno : EINVAL));
	return NULL;
}

NAPI_MODULE_INIT()
{
	napi_value	function;

	return napi_create_function(env, "call", NAPI_AUTO_LENGTH, call, NULL, &function) == napi_ok ? function : NULL;
}
