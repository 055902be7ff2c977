# Joins the parts under sql/, in the order of sql/parts.list, into the versioned script, and installs it with PGXS, with the scripts that
# upgrade what earlier releases have made.
# It also builds the commit gate, pg_keeper.so, if there are a compiler and the server's headers. The SQL needs only make, sed and pg_config.
#   make -C extension install [PG_CONFIG=/usr/lib/postgresql/15/bin/pg_config] [CC=gcc]

PG_CONFIG  ?= pg_config
# Not "VERSION": PGXS sets that to the version of PostgreSQL.
EXTVERSION := $(shell sed -n "s/^default_version = '\(.*\)'$$/\1/p" pg_keeper.control)
PARTS      := $(addprefix sql/,$(shell sed -e '/^\#/d' -e '/^$$/d' sql/parts.list))
SCRIPT     := pg_keeper--$(EXTVERSION).sql

EXTENSION   = pg_keeper
DATA_built  = $(SCRIPT)
DATA        = $(wildcard upgrades/pg_keeper--*.sql)
EXTRA_CLEAN = $(wildcard pg_keeper--*.sql src/.built-for)

PGXS := $(shell $(PG_CONFIG) --pgxs 2>/dev/null)
ifeq ($(wildcard $(PGXS)),)
$(error No pgxs.mk for "$(PG_CONFIG)": give PG_CONFIG=/path/to/pg_config of the server (Debian: package postgresql-client-NN))
endif

# PostgreSQL may have been built with a compiler that this host lacks. Then take the host's.
ifneq ($(origin CC),command line)
BUILT_WITH := $(firstword $(shell $(PG_CONFIG) --cc))
GATE_CC    := $(if $(shell command -v $(BUILT_WITH)),$(BUILT_WITH),cc)
else
GATE_CC    := $(firstword $(CC))
endif
# SERVER_HEADERS may name headers that were unpacked elsewhere.
SERVER_HEADERS ?= $(shell $(PG_CONFIG) --includedir-server)
# The text of the error in src/versions.h, if the headers raise it.
UNKNOWN_VERSION = $(shell $(GATE_CC) -I'$(SERVER_HEADERS)' -E src/versions.h 2>&1 >/dev/null | sed -n 's/.*"the commit gate of \(.*\)".*/\1/p' | sed 1q)
ifeq ($(shell command -v $(GATE_CC)),)
LEFT_OUT = there is no C compiler (Debian: package gcc)
else ifeq ($(shell test -f '$(SERVER_HEADERS)/postgres.h' && echo found),)
LEFT_OUT = the server's headers are missing (Debian: package postgresql-server-dev-NN)
else ifneq ($(UNKNOWN_VERSION),)
LEFT_OUT = $(UNKNOWN_VERSION), and the headers are those of another major version
else ifneq ($(shell $(GATE_CC) -I. -I'$(SERVER_HEADERS)' $(shell $(PG_CONFIG) --cppflags) -fsyntax-only -x c '$(SERVER_HEADERS)/postgres.h' 2>/dev/null && echo usable),usable)
LEFT_OUT = $(GATE_CC) cannot compile the server's postgres.h (give CC= the compiler that built PostgreSQL)
endif

ifdef LEFT_OUT
$(info Leaving out the commit gate, pg_keeper.so: $(LEFT_OUT). pgkeeper works without it, unless shared_preload_libraries names it.)
else
MODULE_big = pg_keeper
PG_CPPFLAGS = -I'$(SERVER_HEADERS)'
OBJS       = src/callbacks.o src/cancel.o src/commit.o src/distinct_standbys.o src/gate.o src/gate_open.o src/gate_order.o \
             src/irreversible.o src/mark.o src/permit.o src/permit_order.o src/pg_keeper.o src/pool_carrier.o src/pool_columns.o \
             src/pool_refusals.o src/pool_session.o src/pool_settings.o src/pool_statements.o src/pool_variables.o src/progress.o \
             src/proxy_logins.o src/registry.o src/restore_command.o src/same_history.o src/secret_settings.o src/secret_tables.o \
             src/senders.o src/settings.o src/spent.o src/standby_names.o src/standby_start.o src/starvation.o src/subscription.o \
             src/watcher.o
PGFILEDESC = "pg_keeper - the commit gate of pgkeeper"
# The module has nothing that the JIT could inline, so it does not need clang.
override with_llvm = no
endif

include $(PGXS)

ifeq ($(GATE_CC),cc)
CC = cc
endif
ifndef LEFT_OUT
# The compiler that built PostgreSQL may have been another one, or a newer release under the same name. Drop the flags that this one rejects.
REJECTED_FLAGS := $(shell for flag in $(filter -W% -f% -m%,$(CFLAGS)); do \
                    $(CC) -Werror -Wformat "$$flag" -fsyntax-only -x c /dev/null 2>/dev/null || echo "$$flag"; done)
override CFLAGS := $(filter-out $(REJECTED_FLAGS),$(CFLAGS))
endif
$(OBJS): $(wildcard src/*.h) src/.built-for

# A server does not start with a module of another major version. So the objects of an earlier build for one are made again.
.PHONY: always
src/.built-for: always
	@test "$$(cat $@ 2>/dev/null)" = '$(MAJORVERSION)' || echo '$(MAJORVERSION)' > $@

$(SCRIPT): Makefile pg_keeper.control sql/parts.list $(PARTS) sql/extension_only.sql
	@echo "joining $(words $(PARTS)) parts into $@"
	@{ printf '%s\n' '\echo Use "CREATE EXTENSION pg_keeper CASCADE" to load this file. \quit'; \
	   cat $(PARTS) sql/extension_only.sql | sed 's/@VERSION@/$(EXTVERSION)/g'; } > $@.new
	@mv $@.new $@
