-- name: columns
-- Debezium matches table names in any case. MariaDB prints a missing default as 'NULL'.
SELECT table_schema, table_name, column_name, column_type, is_nullable = 'NO',
       COALESCE(column_default, 'NULL') <> 'NULL'
FROM information_schema.columns
WHERE LOWER(table_schema) LIKE LOWER(:schema) AND LOWER(table_name) LIKE LOWER(:table)
ORDER BY 1, 2
