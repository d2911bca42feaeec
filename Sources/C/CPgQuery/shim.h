#pragma once
#if !__has_include(".build/pg_query.h")
#error "PostgreSQL's parser has not been fetched. Run make setup"
#endif
#include ".build/pg_query.h"
#include ".build/pg_query.pb-c.h"
