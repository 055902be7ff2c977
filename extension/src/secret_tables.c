/*-------------------------------------------------------------------------
 *
 * secret_tables.c
 *	  Hides the secrets in pgkeeper's tables from members of pg_read_all_data.
 *
 * To a role without a grant on the table itself, the tables of settings, client
 * rules and the pools' password look empty, and connection strings have no
 * secrets.  Nothing stored changes.
 *
 * Row-level security would make that role's pg_dump fail.  Encryption would need
 * a key outside the database, which a restore or a new node can lack.
 *
 * Every scan passes secret_set_rel_pathlist, which lets no secret through.  The
 * other two entries only lead a query or a COPY to a form that it accepts.
 * The tables' definitions keep these columns out of pg_statistic.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/sysattr.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/paths.h"
#include "optimizer/planner.h"
#include "parser/analyze.h"
#include "parser/parse_relation.h"
#include "parser/parser.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "protections.h"

typedef struct SecretTable
{
	const char *schema;
	const char *name;
	/* The columns with connection strings.  Without any, all rows are hidden. */
	const char *columns[2];
} SecretTable;

static const SecretTable tables[] = {
	{"pgkeeper", "cluster_state", {"voters", "nodes"}},
	{"pgkeeper", "node_info", {"conninfo"}},
	{"pgkeeper", "replica_info", {"conninfo"}},
	{"pgkeeper", "witness_info", {"conninfo"}},
	{"pgkeeper", "hba"},
	{"pgkeeper", "settings"},
	{"pgkeeper", "settings_trial"},
	{"pgkeeper_pool", "secret"},
	{"pgkeeper_tls", "authority"},
	{"pgkeeper_witness", "kept"},
};

#define CLUSTER_STATE	(&tables[0])

/* A TOAST table holds the long values of its table. */
static const SecretTable toast_table = {"pg_toast", ""};

/*
 * A plain password is cut out.  A connection string that still has a secret is
 * replaced as a whole: one with a keyword for a secret, or a URI with a password
 * or an encoded keyword.  "any" matches one character.  In JSON, white space can
 * be an escape.
 */
#define PLAIN_PASSWORD	" password=(?:[^\\s'\"\\\\]+|'[^'\"\\\\]*')"
#define WITH_SECRET(any) \
	any "*(?:(?:password|secret|_key)(?:\\s|\\\\\\w+)*=|://" any "*(?::" any "*@|[?&]\\w*%))" any "*"
#define HIDDEN			"host=hidden.invalid"

typedef struct Mask
{
	const char *plain_password;
	const char *with_secret;
	const char *hidden;
} Mask;

static const Mask text_mask = {PLAIN_PASSWORD "(?= |$)", "^" WITH_SECRET(".") "$", HIDDEN};
static const Mask json_mask = {
	PLAIN_PASSWORD "(?=[ \"])",
	"\"conninfo\": \"" WITH_SECRET("(?:[^\"\\\\]|\\\\.)") "\"",
	"\"conninfo\": \"" HIDDEN "\""
};

static planner_hook_type prev_planner_hook;
static set_rel_pathlist_hook_type prev_set_rel_pathlist_hook;

/* InvalidOid if this database has no such table. */
static Oid
oid_of(const SecretTable *table)
{
	return get_relname_relid(table->name, get_namespace_oid(table->schema, true));
}

static const SecretTable *
table_named(const char *name)
{
	for (int i = 0; i < lengthof(tables); i++)
		if (strcmp(tables[i].name, name) == 0)
			return &tables[i];
	return NULL;
}

static bool
is_toast_of_secrets(Oid relid)
{
	for (int i = 0; i < lengthof(tables); i++)
	{
		HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(oid_of(&tables[i])));

		if (HeapTupleIsValid(tuple))
		{
			Oid			toast = ((Form_pg_class) GETSTRUCT(tuple))->reltoastrelid;

			ReleaseSysCache(tuple);
			if (toast == relid)
				return true;
		}
	}
	return false;
}

/* NULL for a relation without secrets.  This runs for each table of each plan. */
static const SecretTable *
secret_table(Oid relid)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
	const SecretTable *table;
	char		kind;

	if (!HeapTupleIsValid(tuple))
		return NULL;
	table = table_named(NameStr(((Form_pg_class) GETSTRUCT(tuple))->relname));
	kind = ((Form_pg_class) GETSTRUCT(tuple))->relkind;
	ReleaseSysCache(tuple);
	if (kind == RELKIND_TOASTVALUE)
		return is_toast_of_secrets(relid) ? &toast_table : NULL;
	return table != NULL && oid_of(table) == relid ? table : NULL;
}

/* Unlike pg_class_aclcheck, this leaves out pg_read_all_data and pg_write_all_data. */
static bool
has_grant(Oid role, Oid relid, AclMode mode)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
	Oid			owner;
	Datum		acl;
	bool		isnull;
	bool		has;

	if (!HeapTupleIsValid(tuple))
		return false;
	owner = ((Form_pg_class) GETSTRUCT(tuple))->relowner;
	acl = SysCacheGetAttr(RELOID, tuple, Anum_pg_class_relacl, &isnull);
	has = has_privs_of_role(role, owner) ||
		(!isnull && aclmask(DatumGetAclP(acl), role, owner, mode, ACLMASK_ANY) != 0);
	ReleaseSysCache(tuple);
	return has;
}

/*
 * Triggers copy the connection strings into cluster_state with the writer's
 * rights, so whoever may write there must see them all.
 */
static bool
may_see_secrets(Oid role, Oid relid)
{
	return has_grant(role, relid, ACL_SELECT | ACL_UPDATE) ||
		has_grant(role, oid_of(CLUSTER_STATE), ACL_UPDATE);
}

static bool
reads_all_data(Oid role)
{
	return !superuser_arg(role) && has_privs_of_role(role, ROLE_PG_READ_ALL_DATA);
}

static Oid
role_or_current(Oid role)
{
	return OidIsValid(role) ? role : GetUserId();
}

static void
refuse_query(const SecretTable *table)
{
	ereport(ERROR,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 errmsg("permission denied for table %s", table->name),
			 errdetail("The table can hold passwords, so pg_read_all_data allows only a plain SELECT or COPY.")));
}

static void
secret_set_rel_pathlist(PlannerInfo *root, RelOptInfo *rel, Index rti, RangeTblEntry *rte)
{
	const SecretTable *table;
	Oid			role = role_or_current(rel->userid);

	if (prev_set_rel_pathlist_hook)
		prev_set_rel_pathlist_hook(root, rel, rti, rte);
	if (rte->rtekind != RTE_RELATION || (table = secret_table(rte->relid)) == NULL)
		return;

	root->glob->dependsOnRole = true;
	if (rte->security_barrier || may_see_secrets(role, rte->relid))
		return;
	if (!reads_all_data(role))
	{
		/* The role could keep a plan until it becomes a member, so it gets none without a right. */
		if (rti != root->parse->resultRelation &&
			pg_attribute_aclcheck_all(rte->relid, role, ACL_SELECT, ACLMASK_ANY) != ACLCHECK_OK)
			aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, get_rel_name(rte->relid));
	}
	else if (table->columns[0] == NULL)
		mark_dummy_rel(rel);
	else
		refuse_query(table);
}

static bool
has_conninfos(const SecretTable *table, const char *column)
{
	for (int i = 0; i < lengthof(table->columns); i++)
		if (table->columns[i] != NULL && strcmp(table->columns[i], column) == 0)
			return true;
	return false;
}

static RawStmt *
parse_statement(const char *sql)
{
	return linitial_node(RawStmt, raw_parser(sql, RAW_PARSE_DEFAULT));
}

/* A query with the table's columns, in their places, and without its secrets. */
static Query *
masked_query(const SecretTable *table, Oid relid)
{
	Relation	relation = table_open(relid, AccessShareLock);
	ParseState *pstate = make_parsestate(NULL);
	StringInfoData sql;
	Query	   *query;

	initStringInfo(&sql);
	for (int i = 0; i < RelationGetNumberOfAttributes(relation); i++)
	{
		Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), i);
		const char *name = quote_identifier(NameStr(column->attname));
		const Mask *mask = column->atttypid == JSONBOID ? &json_mask : &text_mask;

		appendStringInfoString(&sql, i == 0 ? "SELECT " : ", ");
		if (column->attisdropped)
			appendStringInfoString(&sql, "NULL");
		else if (!has_conninfos(table, NameStr(column->attname)))
			appendStringInfoString(&sql, name);
		else
			appendStringInfo(&sql, "pg_catalog.regexp_replace(pg_catalog.regexp_replace(%s::pg_catalog.text, %s, '', 'g'), %s, %s, 'g')::%s",
							 name, quote_literal_cstr(mask->plain_password), quote_literal_cstr(mask->with_secret),
							 quote_literal_cstr(mask->hidden), format_type_be_qualified(column->atttypid));
	}
	appendStringInfo(&sql, " FROM ONLY %s.%s", table->schema, table->name);
	table_close(relation, NoLock);

	pstate->p_sourcetext = sql.data;
	query = transformTopLevelStmt(pstate, parse_statement(sql.data));
	free_parsestate(pstate);
	/* This field means nothing for a table, so it can mark the scan as masked. */
	linitial_node(RangeTblEntry, query->rtable)->security_barrier = true;
	return query;
}

/* Replaces the table with a subquery, as the rewriter does with a view. */
static void
mask_table(Query *query, RangeTblEntry *rte, const SecretTable *table)
{
#if PG_VERSION_NUM >= 160000
	RTEPermissionInfo *access = rte->perminfoindex == 0 ? NULL : getRTEPermissionInfo(query->rteperminfos, rte);
#else
	RangeTblEntry *access = rte;
#endif
	int			first_column;

	if (access == NULL || may_see_secrets(role_or_current(access->checkAsUser), rte->relid))
		return;
	if (pg_class_aclmask(rte->relid, GetUserId(), access->requiredPerms, ACLMASK_ALL) != access->requiredPerms)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, get_rel_name(rte->relid));
	/* The error of a failed write would show the row. */
	if ((access->requiredPerms & ~ACL_SELECT) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("role \"%s\" may not change %s.%s", GetUserNameFromId(GetUserId(), false), table->schema, get_rel_name(rte->relid)),
				 errdetail("pg_write_all_data does not apply to this table."),
				 errhint("Connect as a superuser, as the owner of the table, or as the role of the workers.")));
	if (table->columns[0] == NULL)
		return;

	/* A subquery has no system columns, and takes neither a sample nor a policy. */
	first_column = bms_next_member(access->selectedCols, -1);
	if ((first_column >= 0 && first_column + FirstLowInvalidHeapAttributeNumber < 0) ||
		rte->tablesample != NULL || rte->securityQuals != NIL)
		refuse_query(table);

	rte->subquery = masked_query(table, rte->relid);
	rte->rtekind = RTE_SUBQUERY;
	rte->relid = InvalidOid;
	rte->relkind = 0;
	rte->rellockmode = NoLock;
	rte->inh = false;
#if PG_VERSION_NUM >= 160000
	rte->perminfoindex = 0;
#else
	rte->requiredPerms = 0;
	rte->selectedCols = NULL;
#endif
}

static bool
mask_tables(Node *node, void *context)
{
	ListCell   *cell;

	if (node == NULL)
		return false;
	if (!IsA(node, Query))
		return expression_tree_walker(node, mask_tables, context);

	query_tree_walker((Query *) node, mask_tables, context, 0);
	foreach(cell, ((Query *) node)->rtable)
	{
		RangeTblEntry *rte = lfirst_node(RangeTblEntry, cell);
		const SecretTable *table = rte->rtekind == RTE_RELATION ? secret_table(rte->relid) : NULL;

		if (table != NULL && !rte->security_barrier)
			mask_table((Query *) node, rte, table);
	}
	return false;
}

#if PG_VERSION_NUM >= 190000
#define PLANNER_PARAMETERS	int options, ParamListInfo params, ExplainState *es
#define PLANNER_ARGUMENTS	options, params, es
#else
#define PLANNER_PARAMETERS	int options, ParamListInfo params
#define PLANNER_ARGUMENTS	options, params
#endif

static PlannedStmt *
secret_planner(Query *query, const char *source, PLANNER_PARAMETERS)
{
	if (reads_all_data(GetUserId()))
		mask_tables((Node *) query, NULL);
	return (prev_planner_hook ? prev_planner_hook : standard_planner) (query, source, PLANNER_ARGUMENTS);
}

/* COPY reads a table without a plan.  Returns the statement to run instead, which copies a query. */
PlannedStmt *
SecretPlanCopy(PlannedStmt *pstmt)
{
	CopyStmt   *copy = (CopyStmt *) pstmt->utilityStmt;
	StringInfoData sql;
	ListCell   *cell;
	Oid			relid;

	if (!IsA(copy, CopyStmt) || copy->is_from || copy->relation == NULL ||
		table_named(copy->relation->relname) == NULL || !reads_all_data(GetUserId()))
		return pstmt;

	pstmt = copyObjectImpl(pstmt);
	copy = (CopyStmt *) pstmt->utilityStmt;
	relid = RangeVarGetRelid(copy->relation, AccessShareLock, false);
	/* COPY looks the name up again, and must not find another table then. */
	copy->relation->schemaname = get_namespace_name(get_rel_namespace(relid));
	if (secret_table(relid) == NULL)
		return pstmt;

	initStringInfo(&sql);
	appendStringInfoString(&sql, copy->attlist == NIL ? "SELECT *" : "SELECT ");
	foreach(cell, copy->attlist)
		appendStringInfo(&sql, "%s%s", foreach_current_index(cell) == 0 ? "" : ", ", quote_identifier(strVal(lfirst(cell))));
	appendStringInfo(&sql, " FROM ONLY %s", quote_qualified_identifier(copy->relation->schemaname, copy->relation->relname));
	copy->query = parse_statement(sql.data)->stmt;
	copy->relation = NULL;
	copy->attlist = NIL;
	return pstmt;
}

void
SecretWatchTables(void)
{
	prev_planner_hook = planner_hook;
	planner_hook = secret_planner;
	prev_set_rel_pathlist_hook = set_rel_pathlist_hook;
	set_rel_pathlist_hook = secret_set_rel_pathlist;
}
