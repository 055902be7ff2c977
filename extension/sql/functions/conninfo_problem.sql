-- Returns why a worker cannot use a conninfo, or NULL. The result names the keyword and contains no secret.
-- src/core/formats/conninfo-rules.ts has the same rules, and a test compares the two.

create function pgkeeper.conninfo_problem(conninfo text) returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
set standard_conforming_strings = on
as $$
declare
  fixed constant jsonb := '{
    "channel_binding": "disable|prefer|require", "gssencmode": "disable|prefer|require", "load_balance_hosts": "disable|random",
    "max_protocol_version": "3\\.0|3\\.2|latest", "min_protocol_version": "3\\.0|3\\.2|latest",
    "sslcertmode": "disable|allow|require", "sslmode": "disable|allow|prefer|require|verify-ca|verify-full",
    "sslnegotiation": "postgres|direct", "target_session_attrs": "any|read-write|read-only|primary|standby|prefer-standby"}';
  integers constant text[] := '{connect_timeout, keepalives, keepalives_count, keepalives_idle, keepalives_interval, tcp_user_timeout}';
  secrets  constant text[] := '{password, sslpassword, oauth_client_secret, scram_client_key, scram_server_key}';
  free     constant text[] := '{application_name, client_encoding, dbname, fallback_application_name, gssdelegation, gsslib, host,
    hostaddr, krbsrvname, oauth_ca_file, oauth_client_id, oauth_issuer, oauth_scope, options, passfile, port, replication, require_auth,
    requirepeer, service, servicefile, ssl_max_protocol_version, ssl_min_protocol_version, sslcert, sslcompression, sslcrl, sslcrldir, sslkey,
    sslkeylogfile, sslrootcert, sslsni, user}';
  method   constant text := '(password|md5|gss|sspi|scram-sha-256|oauth|none)';
  is_uri   constant boolean := conninfo ~ '^postgres(ql)?://';
  -- An unknown keyword may be the rest of a password that lacks its quotes or its encoding.
  in_secret boolean := is_uri and conninfo ~ '\?.*@';
  given    jsonb := '{}';
  keyword  text;
  value    text;
  amount   numeric;
  problem  text;
begin
  for keyword, value in select * from pgkeeper.conninfo_keywords(conninfo) loop
    if keyword is null or value is null then
      return 'it has a syntax error; ' || case when is_uri then 'write special characters in a URI as %XX'
                                               else 'write keyword=value, and put a value with blanks in single quotes' end;
    elsif keyword = 'requiressl' or is_uri and keyword = 'ssl' and value = 'true' then
      value := case when keyword = 'ssl' or value like '1%' then 'require' else 'prefer' end;
      keyword := 'sslmode';
    elsif not fixed ? keyword and keyword <> all (integers || secrets || free) then
      return format('invalid connection option "%s"', case when in_secret then '***' else keyword end);
    end if;
    in_secret := keyword = any (secrets) or is_uri and in_secret;
    given := given || jsonb_build_object(keyword, value);
  end loop;

  for keyword, value in select * from jsonb_each_text(given) loop
    amount := substring(value from '^\s*([+-]?[0-9]{1,100})\s*$')::numeric;
    problem := case
      when keyword in ('host', 'hostaddr', 'port') and value like '%,%'
        then format('%s is a list, but a registered conninfo must name one server', keyword)
      when value !~ ('^(' || (fixed ->> keyword) || ')$')
        then format('invalid %s value; use one of %s', keyword, replace(replace(fixed ->> keyword, '|', ', '), '\', ''))
      when keyword = any (integers) and (abs(amount) < 2147483648) is not true
        then format('invalid %s value; use an integer', keyword)
      when keyword = 'port' and value <> '' and (amount between 1 and 65535) is not true
        then 'invalid port number'
      when keyword like 'ssl\_m%' and lower(value collate "C") !~ '^(|tlsv1(\.[123])?)$'
        then format('invalid %s value; use one of TLSv1, TLSv1.1, TLSv1.2, TLSv1.3', keyword)
      when keyword = 'require_auth' and (value !~ format('^(|%1$s(,%1$s)*|!%1$s(,!%1$s)*)$', method) or value ~ '\m([^,!]+),(.*,)?!?\1\M')
        then 'invalid require_auth value; name each method once, with ! before all or none of them'
      when keyword = 'target_session_attrs' and value not in ('any', 'prefer-standby')
        then format('target_session_attrs=%s fails when the server changes its role; remove it', value)
      when keyword = 'replication' and lower(value collate "C") !~ '^(|0|off?|no?|f(a(l(se?)?)?)?)$'
        then 'replication does not open an ordinary session; remove it'
      when keyword in ('gssencmode', 'sslcertmode') and value = 'require' or keyword = 'min_protocol_version' and value <> '3.0'
        then format('%s=%s is not supported by pgkeeper; remove it', keyword, value)
      when keyword like 'scram\_%'
        then format('%s is not supported by pgkeeper; use a password', keyword)
      -- libpq ignores requirepeer over TCP.
      when keyword = 'requirepeer' and value <> '' and (given ->> 'hostaddr' <> '' or given ->> 'host' ~ '^[^/@]') is not true
        then 'requirepeer is not supported by pgkeeper; remove it'
      when keyword = 'sslrootcert' and value = 'system' and given ->> 'sslmode' <> 'verify-full'
        then 'sslmode is too weak for sslrootcert=system; use sslmode=verify-full'
      when keyword = 'sslnegotiation' and value = 'direct' and given ->> 'sslmode' in ('disable', 'allow', 'prefer')
        then 'sslmode is too weak for sslnegotiation=direct; use sslmode=require or stronger'
      when keyword = 'ssl_max_protocol_version' and value <> ''
           and lower(value collate "C") < lower(coalesce(given ->> 'ssl_min_protocol_version', 'TLSv1.2') collate "C")
        then 'ssl_max_protocol_version is below ssl_min_protocol_version' end;
    exit when problem is not null;
  end loop;
  return problem;
end
$$;

comment on function pgkeeper.conninfo_problem(text) is 'Why a worker cannot use a conninfo; NULL if it can.';
