/*-------------------------------------------------------------------------
 *
 * same_history.c
 *	  Keeps a standby from streaming the WAL of another history.
 *
 * Two promotions can get the same timeline number, and PostgreSQL compares only
 * the numbers.  But a stream starts at the beginning of a segment, so the source
 * first sends WAL that the standby has already replayed.  The WAL receiver
 * compares that WAL with its own, and ends before it has written a difference.
 *
 * This needs neither a worker nor a readable cluster state, and nothing of the
 * source.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#if PG_VERSION_NUM >= 150000
#include "access/xlogrecovery.h"
#endif
#include "fmgr.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "port/pg_bswap.h"
#include "replication/walreceiver.h"
#include "storage/fd.h"
#include "storage/lwlock.h"
#include "storage/shmem.h"
#include "utils/memutils.h"

#include "gate.h"
#include "protections.h"

/* A message with WAL begins with 'w', its position, the end of the source's WAL, and a time. */
#define HEADER_BYTES (1 + 3 * (int) sizeof(uint64))

/*
 * After a switch of segments, an idle master logs only that no transaction
 * runs.  So this much of a segment may be the same in two histories.
 */
#define COMMON_BYTES (SizeOfXLogLongPHD + 128)

/* The digits of the timeline in the name of a segment. */
#define TIMELINE_DIGITS 8

typedef struct Stream
{
	/* Where PostgreSQL wants the stream to start, and where it does start. */
	XLogRecPtr	wanted;
	XLogRecPtr	start;
	/* The end of the replayed WAL, and its timeline. */
	XLogRecPtr	replayed;
	TimeLineID	timeline;
	/* The end of the WAL that has arrived. */
	XLogRecPtr	arrived;
} Stream;

/* All zero except in the WAL receiver. */
static Stream stream;

/* The start of a segment that the source has just reported as removed. */
static pg_atomic_uint64 *removed_segment;

static WalReceiverFunctionsType *original;
static WalReceiverFunctionsType functions;

Size
HistoryShmemSize(void)
{
	return MAXALIGN(sizeof(pg_atomic_uint64));
}

void
HistoryShmemInit(void)
{
	bool		found;

	LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
	removed_segment = ShmemInitStruct("pg_keeper history", sizeof(pg_atomic_uint64), &found);
	if (!found)
		pg_atomic_init_u64(removed_segment, InvalidXLogRecPtr);
	LWLockRelease(AddinShmemInitLock);
}

/* Returns -1 if this server lacks the segment. */
static int
open_segment(XLogRecPtr position)
{
	char		path[MAXPGPATH];

	XLogFilePath(path, stream.timeline, position / wal_segment_size, wal_segment_size);
	return BasicOpenFile(path, O_RDONLY | PG_BINARY);
}

/*
 * Returns false unless that page holds WAL of that position.  A segment may be
 * a recycled one, and its rest after a switch may hold anything.
 */
static bool
read_page(XLogRecPtr start, PGAlignedXLogBlock *page)
{
	int			file = open_segment(start);
	bool		is_read;

	if (file < 0)
		return false;
	is_read = pread(file, page->data, XLOG_BLCKSZ, XLogSegmentOffset(start, wal_segment_size)) == XLOG_BLCKSZ;
	close(file);
	return is_read && ((XLogPageHeader) page->data)->xlp_pageaddr == start;
}

static void
compare_with_replayed(const char *wal, XLogRecPtr start, XLogRecPtr end)
{
	static PGAlignedXLogBlock page;

	for (XLogRecPtr at = start, next; at < Min(end, stream.replayed); at = next)
	{
		XLogRecPtr	page_start = at - at % XLOG_BLCKSZ;

		next = Min(page_start + XLOG_BLCKSZ, Min(end, stream.replayed));
		if (read_page(page_start, &page) &&
			memcmp(page.data + (at - page_start), wal + (at - start), next - at) != 0)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the commit gate of pgkeeper refuses to stream from a server with another history"),
					 errdetail("The WAL of that server differs from what this standby has replayed, in the page at %X/%X of timeline %u.",
							   LSN_FORMAT_ARGS(page_start), stream.timeline),
					 errhint("Run \"pgkeeper explain\". If the other server is the rightful master, this standby needs a fresh copy.")));
	}
}

/*
 * Whether the stream must start one segment earlier, to have enough to compare.
 * No promotion makes timeline 1.  If the source has removed that segment, the
 * standby streams all the same: it may merely have been away.
 */
static bool
needs_earlier_segment(TimeLineID timeline)
{
	static PGAlignedXLogBlock page;
	XLogRecPtr	earlier = stream.wanted - wal_segment_size;

	return timeline > 1 && timeline == stream.timeline &&
		stream.replayed >= stream.wanted && stream.replayed <= stream.wanted + COMMON_BYTES &&
		pg_atomic_exchange_u64(removed_segment, InvalidXLogRecPtr) != earlier &&
		read_page(earlier, &page);
}

static bool
start_streaming(WalReceiverConn *conn, const WalRcvStreamOptions *options)
{
	WalRcvStreamOptions changed = *options;

	stream = (Stream) {0};
	if (MyBackendType == B_WAL_RECEIVER && gate_enabled)
	{
		stream.wanted = options->startpoint;
		stream.replayed = GetXLogReplayRecPtr(&stream.timeline);
		if (needs_earlier_segment(options->proto.physical.startpointTLI))
			changed.startpoint -= wal_segment_size;
		stream.start = stream.arrived = changed.startpoint;
	}
	return (original->walrcv_startstreaming) (conn, &changed);
}

/* The error ends this process.  Its text may be in any language, but names the segment. */
static int
receive_earlier_segment(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	volatile int length = 0;

	PG_TRY();
	{
		length = (original->walrcv_receive) (conn, buffer, wait_fd);
	}
	PG_CATCH();
	{
		char		name[MAXFNAMELEN];

		MemoryContextSwitchTo(TopMemoryContext);
		XLogFileName(name, stream.timeline, stream.start / wal_segment_size, wal_segment_size);
		if (strstr(CopyErrorData()->message, name + TIMELINE_DIGITS) != NULL)
		{
			pg_atomic_write_u64(removed_segment, stream.start);
			ereport(LOG,
					(errmsg("the commit gate of pgkeeper wanted WAL segment %s only for a comparison", name),
					 errdetail("This standby will connect again, and does not need that segment.")));
		}
		PG_RE_THROW();
	}
	PG_END_TRY();
	return length;
}

static int
receive(WalReceiverConn *conn, char **buffer, pgsocket *wait_fd)
{
	int			length;
	int			unwanted;
	uint64		position;
	XLogRecPtr	start;

	length = stream.arrived < stream.wanted ? receive_earlier_segment(conn, buffer, wait_fd) :
		(original->walrcv_receive) (conn, buffer, wait_fd);
	if (stream.arrived >= stream.replayed || length < HEADER_BYTES || **buffer != 'w')
		return length;

	memcpy(&position, *buffer + 1, sizeof(position));
	start = pg_ntoh64(position);
	stream.arrived = start + (length - HEADER_BYTES);
	compare_with_replayed(*buffer + HEADER_BYTES, start, stream.arrived);
	if (start >= stream.wanted)
		return length;

	/* PostgreSQL gets only the WAL that it has asked for, which may be none. */
	unwanted = Min(stream.arrived, stream.wanted) - start;
	*buffer = memmove(*buffer + unwanted, *buffer, HEADER_BYTES);
	position = pg_hton64(stream.wanted);
	memcpy(*buffer + 1, &position, sizeof(position));
	return length - unwanted;
}

/* The WAL receiver has no hook.  It would load this library itself, and finds it loaded. */
void
GateWatchWalReceiver(void)
{
	load_file("$libdir/libpqwalreceiver", false);
	original = WalReceiverFunctions;
	functions = *original;
	functions.walrcv_startstreaming = start_streaming;
	functions.walrcv_receive = receive;
	WalReceiverFunctions = &functions;
}
