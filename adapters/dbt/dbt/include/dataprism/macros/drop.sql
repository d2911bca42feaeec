{# Our relations count a materialized view as a view, so dbt would send DROP VIEW. #}
{% macro dataprism__get_drop_sql(relation) %}
  {{ drop_materialized_view(relation) if relation.is_materialized_view else default__get_drop_sql(relation) }}
{% endmacro %}
