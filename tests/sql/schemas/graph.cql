// A graph of things and their relations, with each edge kept at both of its ends.

// The things, with a vector that places similar ones near each other.
create table if not exists vertices (
    id         bigint primary key,
    label      varchar,
    properties map<text,text>,
    position   vector<float, 3>
) with compression={'class':'LZ4Compressor','chunk_length_in_kb':4}
    and bloom_filter_fp_chance=0.001;

-- The edges of a vertex, by direction and label, so that each traversal step reads one slice.
create table if not exists edges (
    vertex   bigint,
    outgoing boolean,
    label    varchar,
    other    bigint,    /* the far end */
    weight   float,
    primary key(vertex,outgoing,label,other),
) with compaction={'class':'LeveledCompactionStrategy','fanout_size':8}
    and speculative_retry='25ms';

/* Vertices by the values of their properties, as bytes that sort.
   They are packed already, so they are not compressed. */
CREATE COLUMNFAMILY IF NOT EXISTS "PropertyLookup" (key blob,column1 blob,value blob,
    PRIMARY KEY(key,column1)) WITH compression={'enabled':'false'};

-- Options of older releases, which Cassandra 5 refuses.
alter table edges with compression={'sstable_compression':'SnappyCompressor','chunk_length_kb':32};

-- Version 2: edges record when they became valid.
alter table edges add if not exists since date;

insert into vertices (id, label, properties, position)
    values (1, 'person', {'name': 'Ida'}, [1, 0, 0]);
insert into vertices (id, label, properties, position)
    values (2, 'person', {'name': 'Omar'}, [0, 1, 0]);
begin batch
    insert into edges (vertex, outgoing, label, other, weight, since)
        values (1, true, 'knows', 2, 0.75, '2019-03-02')
    insert into edges (vertex, outgoing, label, other, weight, since)
        values (2, false, 'knows', 1, 0.75, '2019-03-02')
apply batch;
insert into edges (vertex, outgoing, label, other) values (1, true, 'owns', 9);
insert into "PropertyLookup" (key, column1, value) values (0x01, textAsBlob('Ida'), 0x01);
insert into "PropertyLookup" (key, column1, value) values (0x01, textAsBlob('Omar'), 0x02);

select label, other, weight, since from edges where vertex = 1 and outgoing = true;
--> knows | 2 | 0.75 | 2019-03-02
--> owns | 9 | null | null
select other from edges where vertex = 2 and outgoing = false and label in ('knows', 'owns');
--> 1
select properties['name'], similarity_cosine(position, [1, 0, 0]) from vertices where id in (1, 2);
--> Ida | 1.0
--> Omar | 0.5
select blobAsText(column1), value from "PropertyLookup"
    where key=0x01 and column1>=0x4f and column1<0x50;
--> Omar | 0x02
delete from edges where vertex = 1 and outgoing = true and label = 'owns';
select count(*) from edges where vertex = 1;
--> 1
